"""Your oracle, store and client. Run `lesson` to see what they do not do yet."""


class Oracle:
    def handle(self, request, now):
        """Returns the reply to a request, without its `id`."""
        return {}


class Store:
    def handle(self, request, now):
        """Returns the reply to a request, without its `id`."""
        return {}


def store_of(key):
    return "store-1" if key < "m" else "store-2"


class Client:
    def __init__(self, node):
        self.node = node  # See `request`, `wait` and `now` in main.py.

    def begin(self):
        raise NotImplementedError("begin")

    def get(self, key):
        """Returns the value, or None."""
        raise NotImplementedError("get")

    def set(self, key, value):
        raise NotImplementedError("set")

    def commit(self):
        """Returns "committed", "aborted" or "unknown"."""
        raise NotImplementedError("commit")
