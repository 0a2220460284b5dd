"""Reads requests in RESP, the protocol of Redis."""

MAX_ARGUMENTS = 1024
MAX_BYTES = 16_000_000
MAX_LINE = 32  # bytes


def parse_length(line, prefix, limit):
    """Returns the number in a line such as *3 or $5. Checks it, because the client can send any number."""
    if not line:
        raise EOFError
    digits = line[1:-2]
    if line != prefix + digits + b"\r\n" or not digits.isdigit() or int(digits) > limit:
        raise ValueError("invalid length")
    return int(digits)


def read_request(stream):
    """Returns the arguments of the next request. Raises EOFError if the client has left, and ValueError if it is not RESP."""
    request = []
    for _ in range(parse_length(stream.readline(MAX_LINE), b"*", MAX_ARGUMENTS)):
        length = parse_length(stream.readline(MAX_LINE), b"$", MAX_BYTES)
        argument = stream.read(length + 2)  # Waits for all these bytes. It returns fewer only if the client has left.
        if argument[length:] != b"\r\n":
            raise ValueError("incomplete argument")
        request.append(argument[:-2])
    return request
