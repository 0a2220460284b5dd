from persistence import Persistence


class Server(Persistence):
    """The server of lab 2C. Add the next lab here."""
