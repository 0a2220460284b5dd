"""Milestone 3: a server for one client at a time."""
import socket
from contextlib import suppress

from commands import execute
from resp import read_request


def run(store, host, port):
    listener = socket.create_server((host, port))
    while True:
        connection, _ = listener.accept()
        serve(store, connection)


def serve(store, connection):
    """Answers requests until the client leaves. The stream keeps the bytes that arrive after the current request."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)  # Send small replies at once.
    with connection, connection.makefile("rb") as stream, suppress(EOFError, ConnectionError):
        try:
            while True:
                request = read_request(stream)
                connection.sendall(execute(store, request))
        except ValueError:
            # The start of the next request is unknown, so the connection must end.
            connection.sendall(b"-ERR invalid request\r\n")
