"""
A proxy in front of a database server, in a process of its own. It counts round trips and connections, and can delay them.
"""

import asyncio
import multiprocessing
import socket

import sqlalchemy as sa

FORK = multiprocessing.get_context("fork")


class CountingProxy:
    """
    Args:
        delay: seconds that are added to each round trip.
    """

    def __init__(self, url: str, delay: float = 0.0) -> None:
        self._server = server = sa.make_url(url)
        self._delay = FORK.Value("d", delay, lock=False)
        self._listener = socket.create_server(("127.0.0.1", 0), backlog=512)
        self._trips, self._connections, self._most = (FORK.Value("l", 0, lock=False) for _ in range(3))
        self.url = server.set(host="127.0.0.1", port=self._listener.getsockname()[1]).render_as_string(hide_password=False)
        self._process = FORK.Process(target=lambda: asyncio.run(self._serve()), daemon=True)
        self._process.start()

    @property
    def round_trips(self) -> int:
        """How often a client has sent something after an answer, or for the first time."""
        return self._trips.value

    @property
    def most_connections(self) -> int:
        return self._most.value

    @property
    def delay(self) -> float:
        """Can be changed at any time, also for open connections."""
        return self._delay.value

    @delay.setter
    def delay(self, seconds: float) -> None:
        self._delay.value = seconds

    def take_most_connections(self) -> int:
        """Returns `most_connections`, and restarts it at the current number."""
        most = self._most.value
        self._most.value = self._connections.value
        return most

    def close(self) -> None:
        self._process.kill()
        self._process.join()
        self._listener.close()

    async def _serve(self) -> None:
        await (await asyncio.start_server(self._connect, sock=self._listener)).serve_forever()

    async def _connect(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        to_client.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        from_server, to_server = await asyncio.open_connection(self._server.host, self._server.port)
        is_answered = True

        async def forward(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
            nonlocal is_answered
            try:
                while data := await source.read(1 << 20):
                    is_request = source is from_client and is_answered
                    is_answered = source is from_server
                    self._trips.value += is_request
                    if is_request and self.delay:
                        await asyncio.sleep(self.delay)
                    target.write(data)
            finally:
                target.close()

        self._connections.value += 1
        self._most.value = max(self._most.value, self._connections.value)
        await asyncio.gather(forward(from_client, to_server), forward(from_server, to_client), return_exceptions=True)
        self._connections.value -= 1
