"""Reads requests in RESP, the protocol of Redis."""

MAX_ARGUMENTS = 1024
MAX_BYTES = 16_000_000


def parse_length(line, prefix, limit):
    """Returns the number in a line such as *3 or $5. Checks it, because the client can send any number."""
    if not line:
        raise EOFError
    digits = line[1:-2]
    if line != prefix + digits + b"\r\n" or not digits.isdigit() or int(digits) > limit:
        raise ValueError("invalid length")
    return int(digits)


async def read_request(stream):
    """Returns the arguments of the next request. Raises EOFError if the client has left, and ValueError if it is not RESP."""
    request = []
    for _ in range(parse_length(await stream.readline(), b"*", MAX_ARGUMENTS)):
        length = parse_length(await stream.readline(), b"$", MAX_BYTES)
        argument = await stream.readexactly(length + 2)
        if argument[length:] != b"\r\n":
            raise ValueError("wrong length")
        request.append(argument[:-2])
    return request
