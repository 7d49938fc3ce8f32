"""
A message as AMQP 0-9-1 frames. py-amqp's basic_publish is slower, and does not check the size of the headers.
"""

from struct import pack

from ._destination import Message

__all__ = ["MAX_NAME_BYTES", "TooLarge", "publish_frames"]

MAX_NAME_BYTES = 255
METHOD = 1
HEADER = 2
BODY = 3
FRAME_OVERHEAD = 8
BASIC = 60
PUBLISH = 40
PERSISTENT = b"\2"
CONTENT_TYPE = 1 << 15
HEADERS = 1 << 13
DELIVERY_MODE = 1 << 12
MESSAGE_ID = 1 << 7
TIMESTAMP = 1 << 6


class TooLarge(Exception):
    """
    The message exceeds a limit of the protocol. RabbitMQ would close the connection over it.
    """


def publish_frames(message: Message, *, exchange: str, mandatory: bool, channel: int, frame_max: int) -> bytes:
    header = pack(">HHQ", BASIC, 0, len(message.body)) + _properties(message)
    if len(header) > frame_max:  # unlike a body, it cannot be split. RabbitMQ does not count the overhead here
        raise TooLarge(f"the headers take {len(header)} bytes, and RabbitMQ's frame_max allows {frame_max}")
    method = pack(">HHH", BASIC, PUBLISH, 0) + _short(exchange) + _short(message.topic) + bytes([mandatory])
    frames = [(METHOD, method), (HEADER, header)]
    step = frame_max - FRAME_OVERHEAD
    frames += [(BODY, message.body[start : start + step]) for start in range(0, len(message.body), step)]
    return b"".join([pack(">BHI", kind, channel, len(payload)) + payload + b"\xce" for kind, payload in frames])


def _properties(message: Message) -> bytes:
    flags = CONTENT_TYPE | DELIVERY_MODE | MESSAGE_ID
    values = _short(message.content_type)
    headers = message.headers if message.key is None else {**message.headers, "key": message.key}
    if headers:
        flags |= HEADERS
        table = [_short(name) + b"S" + _long(value.encode(errors="surrogatepass")) for name, value in headers.items()]
        values += _long(b"".join(table))
    values += PERSISTENT + _short(message.id)
    if message.pushed_at is not None:
        flags |= TIMESTAMP
        values += pack(">Q", max(0, int(message.pushed_at.timestamp())))
    return pack(">H", flags) + values


def _short(text: str) -> bytes:
    data = text.encode()
    if len(data) > MAX_NAME_BYTES:
        raise TooLarge(f"RabbitMQ limits topics, content types and header names to {MAX_NAME_BYTES} bytes")
    return bytes([len(data)]) + data


def _long(data: bytes) -> bytes:
    return pack(">I", len(data)) + data
