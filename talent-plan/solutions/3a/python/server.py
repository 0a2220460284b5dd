from store import Store


class Server(Store):
    """The server of lab 3A. Add the next lab here."""
