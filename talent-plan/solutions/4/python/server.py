"""Milestone 4: a server with one thread for each client."""
import socket
import threading
from contextlib import suppress

from commands import execute
from resp import read_request


def run(store, host, port):
    listener = socket.create_server((host, port))
    lock = threading.Lock()
    while True:
        connection, _ = listener.accept()
        threading.Thread(target=serve, args=(store, lock, connection), daemon=True).start()


def serve(store, lock, connection):
    """Answers requests until the client leaves. Holds the lock for a whole command, but never while it waits for the client."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)  # Send small replies at once.
    with connection, connection.makefile("rb") as stream, suppress(EOFError, ConnectionError):
        try:
            while True:
                request = read_request(stream)
                with lock:
                    reply = execute(store, request)
                connection.sendall(reply)
        except ValueError:
            # The start of the next request is unknown, so the connection must end.
            connection.sendall(b"-ERR invalid request\r\n")
