from compaction import Compaction


class Server(Compaction):
    """The server of lab 3B."""
