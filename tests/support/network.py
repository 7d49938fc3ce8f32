"""
A TCP proxy on the loopback interface that fails silently: no connection is closed, and no answer comes. It needs Linux, but no root.

The ways to cut a connection:

    both       Packets are dropped in both directions, keepalives and closes too. Neither side hears anything.
    requests   The client's packets are dropped. The server's are confirmed and passed on.
    answers    The server's packets are dropped. The client's are confirmed and passed on.
    swallow    All packets are confirmed, keepalives too, and nothing is passed on.
    half-open  The server is told that the client has gone. The client hears nothing.

After `heal` the held data and closes arrive late, as with real TCP. Nothing is lost from the middle of a stream.
"""

from __future__ import annotations

import re
import select
import socket
import struct
import threading
import time
from collections import Counter, deque
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from sqlalchemy import make_url

WAYS = ("both", "requests", "answers", "swallow", "half-open")
COMMIT = re.compile(rb"\bCOMMIT\b")  # the plain bytes are also in READ COMMITTED and AUTOCOMMIT

# IP_MINTTL and IPV6_MINHOPCOUNT, for which `socket` has no names.
MIN_TTL = {socket.AF_INET: (socket.IPPROTO_IP, 21), socket.AF_INET6: (socket.IPPROTO_IPV6, 73)}
# PostgreSQL's messages that prepare and run a named statement of psycopg or asyncpg.
PARSE = re.compile(rb"P\0...(_pg3_\d+|__asyncpg_\w+)\0([^\0]*)\0", re.DOTALL)
BIND = re.compile(rb"B\0...\w*\0(_pg3_\d+|__asyncpg_\w+)\0", re.DOTALL)
BACKEND_KEY = re.compile(rb"(?<=K\0\0\0\x0c)....(?=....Z\0\0\0\x05I)", re.DOTALL)  # the process id at the end of a login


def drop_packets(one, dropping):
    """Packets start with a TTL of 64, so none reaches a socket that demands 255. A socket filter would need root on some kernels."""
    one.setsockopt(*MIN_TTL[one.family], 255 if dropping else 0)


def await_confirmation(one):
    """A socket that went dark with unconfirmed data would retransmit it, and the peer would take that for a sign of life."""
    import fcntl  # not on Windows
    import termios

    deadline = time.monotonic() + 0.25  # the longest delay of an ACK
    while fcntl.ioctl(one, termios.TIOCOUTQ, bytes(4)) != bytes(4) and time.monotonic() < deadline:
        time.sleep(0.002)


def reset(one):
    one.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # a close would wait behind unconfirmed data
    one.close()


class Stream:
    """One direction of a connection."""

    def __init__(self, source, target):
        self.source, self.target = source, target
        self.waiting = deque()  # (when it is due, data); empty data is the close
        self.held = False
        self.exhausted = False

    @property
    def ended(self):
        return self.exhausted and not self.waiting

    def read(self, delay=0, rewrite=bytes):
        try:
            data = self.source.recv(1 << 18)
        except BlockingIOError:
            return b""
        except OSError:
            data = b""
        self.exhausted = not data
        self.waiting.append((time.monotonic() + delay, rewrite(data)))
        return data

    def write(self):
        while self.waiting and not self.held and self.waiting[0][0] <= time.monotonic():
            due, data = self.waiting.popleft()
            try:
                rest = data[self.target.send(data) :] if data else self.target.shutdown(socket.SHUT_WR)
            except BlockingIOError:
                rest = data
            except OSError:  # the target has gone, which the opposite stream passes on
                continue
            if rest:
                self.waiting.appendleft((due, rest))
                return


class Connection:
    """A client's connection through the proxy. `way` is how it is cut, or None."""

    def __init__(self, network, client, server):
        self.network, self.client, self.server = network, client, server
        self.requests, self.answers = Stream(client, server), Stream(server, client)
        self.way = None
        self._prepared = {}
        for one in (client, server):
            one.setblocking(False)
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            one.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)

    def cut(self, way):
        assert way in WAYS, way
        self._set(way)

    def heal(self):
        if self.way is not None:
            self._set(None)

    def _set(self, way):
        with self.network._guard:
            if self.client.fileno() < 0:
                return
            self.way = way
            self.requests.held = way not in (None, "answers")
            self.answers.held = way not in (None, "requests")
            for one, dark in ((self.client, way in ("both", "requests", "half-open")), (self.server, way in ("both", "answers"))):
                # A peer may have given up in the dark, and its reset was dropped. After healing, a probe finds that out.
                one.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, way is None)
                if dark:
                    await_confirmation(one)
                drop_packets(one, dark)
            if way == "half-open":
                with suppress(OSError):
                    self.server.shutdown(socket.SHUT_WR)
            self.network._wake()

    def _spelled_out(self, data):
        """The request with the text of each prepared statement where it is run, and not where it is prepared."""
        self._prepared.update(PARSE.findall(data))
        return BIND.sub(lambda found: b"\0" + self._prepared.get(found[1], b"") + b"\0", PARSE.sub(b"", data))


@dataclass
class Trap:
    pattern: re.Pattern
    after: re.Pattern | None
    way: str
    whole_host: bool
    new_connections: bool
    forward: bool
    fired: threading.Event = field(default_factory=threading.Event)
    primed: set = field(default_factory=set)

    def matches(self, connection, request):
        if self.after is None or connection in self.primed:
            return bool(self.pattern.search(request))
        if self.after.search(request):
            self.primed.add(connection)
        return False


def as_pattern(pattern):
    return re.compile(re.escape(pattern)) if isinstance(pattern, bytes) else pattern


class Network:
    """
    The proxy before the server of a URL, in one thread. `url` leads through it, and `delay` is added to each answer, in seconds.

    With `own_cancel_key` it gives PostgreSQL's clients a made-up process id at their login.
    """

    def __init__(self, url, own_cancel_key=False):
        self._rewrite = partial(BACKEND_KEY.sub, b"\x7fkey") if own_cancel_key else bytes
        url = make_url(url)
        self._server = (url.host, url.port or (5432 if url.get_backend_name() == "postgresql" else 3306))
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self._listener.setblocking(False)
        self.port = self._listener.getsockname()[1]
        if url.drivername.endswith("+pymysql"):
            url = url.update_query_dict({"ssl_disabled": "true"})  # it would negotiate TLS by itself, which hides the patterns
        self.url = url.set(host="127.0.0.1", port=self.port).render_as_string(hide_password=False)
        self.delay = 0
        self._connections = []
        self._traps = []
        self._accepting = True
        self._closed = False
        self._guard = threading.RLock()
        self._waker, self._woken = socket.socketpair()
        self._waker.setblocking(False)
        self._thread = threading.Thread(target=self._work, name="network", daemon=True)
        self._thread.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    @property
    def connections(self):
        """Those that are open, oldest first. One whose close is held counts as open."""
        with self._guard:
            return list(self._connections)

    def cut(self, way, new_connections=True):
        """Cut all present connections. New ones hang too, as on a vanished host, or else they work, as after a failover."""
        assert way in WAYS, way
        with self._guard:
            self._accept()
            self._accepting = not new_connections  # the kernel completes the handshake without us, unless it drops the packets
            drop_packets(self._listener, new_connections and way != "swallow")
            for connection in self._connections:
                connection.cut(way)
            self._wake()

    def refuse(self):
        """Reset all connections, and refuse new ones until `heal`, as a server does that has crashed."""
        with self._guard:
            self._accepting = False
            self._listener.shutdown(socket.SHUT_RDWR)  # after a close alone, it would listen for as long as it is polled
            self._listener.close()
            self._listener = socket.socket()
            self._listener.setblocking(False)
            self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            self._listener.bind(("127.0.0.1", self.port))  # keeps the port
            self._reset_all()
            self._wake()

    def cut_at(self, pattern, way, whole_host=False, forward=False, *, after=None, new_connections=True):
        """
        Cut the connection on which the client next sends the pattern (bytes, or a compiled expression), and return an event that tells.

        With `forward` that request still reaches the server. With `after` only a connection counts that has sent that pattern in an
        earlier request, from now on. With `whole_host` the cut is `cut(way, new_connections)`. A statement that psycopg or asyncpg has
        prepared matches by its text whenever it is run.
        """
        assert way in WAYS, way
        trap = Trap(as_pattern(pattern), as_pattern(after), way, whole_host, new_connections, forward)
        with self._guard:
            self._traps.append(trap)
        return trap.fired

    def disarm(self):
        """Forget the cuts of `cut_at` that have not fired."""
        with self._guard:
            self._traps.clear()

    def heal(self):
        with self._guard:
            self._accepting = True
            self._listener.listen(1024)
            drop_packets(self._listener, False)
            for connection in self._connections:
                connection.heal()
            self._wake()

    def close(self):
        """End everything; who still waits hears of it."""
        self._closed = True
        self._wake()
        self._thread.join()

    def _reset_all(self):
        for connection in self._connections:
            reset(connection.client)
            reset(connection.server)
        self._connections.clear()

    def _wake(self):
        with suppress(OSError):  # closed, or woken often enough
            self._waker.send(b"!")

    def _work(self):
        try:
            while not self._closed:
                ready = self._wait()
                with self._guard:
                    if self._woken.fileno() in ready:
                        self._woken.recv(4096)
                    if self._listener.fileno() in ready:
                        self._accept()
                    for connection in list(self._connections):
                        self._serve(connection, ready)
        finally:
            with self._guard:
                self._reset_all()
                for one in (self._listener, self._waker, self._woken):
                    one.close()

    def _wait(self):
        """Sleep until there is something to do, and return the descriptors that are ready."""
        wanted, pauses = Counter({self._woken: select.POLLIN}), []
        with self._guard:
            if self._accepting:
                wanted[self._listener] = select.POLLIN
            for stream in (one for each in self._connections for one in (each.requests, each.answers) if not one.held):
                if not stream.exhausted:
                    wanted[stream.source] |= select.POLLIN
                if stream.waiting and (pause := stream.waiting[0][0] - time.monotonic()) > 0:
                    pauses.append(pause * 1000)
                elif stream.waiting:
                    wanted[stream.target] |= select.POLLOUT
            poll = select.poll()
            for one, events in wanted.items():
                poll.register(one, events)
        return {descriptor for descriptor, _ in poll.poll(min(pauses, default=None))}

    def _accept(self):
        while self._accepting:
            try:
                client, _ = self._listener.accept()
            except BlockingIOError:
                return
            drop_packets(client, False)  # it may have inherited the listener's option
            try:
                self._connections.append(Connection(self, client, socket.create_connection(self._server, timeout=5)))
            except OSError:  # the server is down
                reset(client)

    def _serve(self, connection, ready):
        requests, answers = connection.requests, connection.answers
        if requests.source.fileno() in ready and not (requests.held or requests.exhausted) and (data := requests.read()):
            self._spring_trap(connection, connection._spelled_out(data))
        if answers.source.fileno() in ready and not (answers.held or answers.exhausted):
            answers.read(self.delay, self._rewrite)
        requests.write()
        answers.write()
        if requests.ended and answers.ended:
            self._connections.remove(connection)
            connection.client.close()
            connection.server.close()

    def _spring_trap(self, connection, request):
        trap = next((trap for trap in self._traps if trap.matches(connection, request)), None)
        if trap is None:
            return
        self._traps.remove(trap)
        if trap.forward:
            connection.requests.write()
        if trap.whole_host:
            self.cut(trap.way, trap.new_connections)
        else:
            connection.cut(trap.way)
        trap.fired.set()
