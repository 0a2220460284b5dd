from replication import Replication


class Server(Replication):
    """The server of lab 2B. Add the next lab here."""
