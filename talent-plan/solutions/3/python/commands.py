"""The commands of the server."""


def bulk(value):
    """Returns the reply for a value or None. The length counts bytes, not characters."""
    if value is None:
        return b"$-1\r\n"
    data = value.encode()
    return b"$%d\r\n%s\r\n" % (len(data), data)


def execute(store, request):
    """Executes a request, and returns its reply. Raises ValueError if the request is empty or is not UTF-8."""
    name, *arguments = (argument.decode() for argument in request)
    match name.upper(), *arguments:
        case ["PING"]:
            return b"+PONG\r\n"
        case ["SET", key, value]:
            store.set(key, value)
            return b"+OK\r\n"
        case ["GET", key]:
            return bulk(store.get(key))
        case ["DEL", key]:
            return b":%d\r\n" % store.remove(key)
    return b"-ERR unknown command or wrong number of arguments\r\n"
