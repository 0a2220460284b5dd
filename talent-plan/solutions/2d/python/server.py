from snapshots import Snapshots


class Server(Snapshots):
    """The server of lab 2D. Add the next lab here."""
