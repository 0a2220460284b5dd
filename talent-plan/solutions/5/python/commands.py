"""The commands of the server."""


def bulk(value):
    """Returns the reply for a value or None. The length counts bytes, not characters."""
    if value is None:
        return b"$-1\r\n"
    data = value.encode()
    return b"$%d\r\n%s\r\n" % (len(data), data)


def execute(store, request):
    """Executes a request, and returns its reply. A wrong request must not raise an exception: all clients share the caller."""
    try:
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
            case ["INCR", key]:
                return b":%d\r\n" % increment(store, key)
        return b"-ERR unknown command or wrong number of arguments\r\n"
    except ValueError:
        return b"-ERR invalid text or number\r\n"


def increment(store, key):
    """Adds 1 to the value, and returns the result. Raises ValueError if the value is not an integer."""
    old = store.get(key)
    new = 1 if old is None else int(old) + 1
    store.set(key, str(new))
    return new
