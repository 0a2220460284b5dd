from election import Election


class Server(Election):
    """The server of lab 2A. Add the next lab here."""
