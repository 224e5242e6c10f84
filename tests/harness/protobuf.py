"""Encodes and decodes protobuf messages by field number, without their definitions."""


def varint(number):
    number &= (1 << 64) - 1
    out = b""
    while number > 127:
        number, out = number >> 7, out + bytes([number & 127 | 128])
    return out + bytes([number])


def field(number, value):
    """One protobuf field: an integer, a string or a message."""
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    value = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(value)) + value


def encode(fields):
    """Encodes {number: int, str, bytes or dict} as a message. A list is a repeated field."""
    return b"".join(field(number, encode(item) if isinstance(item, dict) else item)
                    for number, value in fields.items()
                    for item in (value if isinstance(value, list) else [value]))


def decode(data):
    """Returns the first value of each field."""
    stream, fields = iter(data), {}

    def take_varint(byte):
        return byte & 127 | take_varint(next(stream)) << 7 if byte > 127 else byte

    for byte in stream:
        tag = take_varint(byte)
        value = {1: 8, 5: 4}.get(tag & 7) or take_varint(next(stream))
        fields.setdefault(tag >> 3, bytes(next(stream) for _ in range(value)) if tag & 7 else value)
    return fields
