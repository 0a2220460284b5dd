"""Milestone 5: one task for each client, and one task that executes all commands."""
import asyncio
from contextlib import closing, suppress
from functools import partial

from commands import execute
from resp import read_request


class Batch:
    """Changes that are not on the disk yet. It has the methods of a store, and each command sees the earlier changes."""

    def __init__(self, store):
        self.store = store
        self.changes = {}

    def get(self, key):
        return self.changes.get(key, self.store.get(key))

    def set(self, key, value):
        self.changes[key] = value

    def remove(self, key):
        exists = self.get(key) is not None
        if exists:
            self.changes[key] = None
        return exists


def run(store, host, port):
    async def main():
        queue = asyncio.Queue()
        async with await asyncio.start_server(partial(serve, queue), host, port):
            await commit(store, queue)

    asyncio.run(main())


async def serve(queue, reader, writer):
    """Passes the requests of one client to the queue, and sends the replies. Other tasks run during each `await`."""
    with closing(writer), suppress(EOFError, ConnectionError):
        try:
            while True:
                request = await read_request(reader)
                reply = asyncio.Future()
                queue.put_nowait((request, reply))
                writer.write(await reply)
                await writer.drain()
        except ValueError:
            # The start of the next request is unknown, so the connection must end.
            writer.write(b"-ERR invalid request\r\n")


async def commit(store, queue):
    """Executes all waiting requests, stores their changes with one sync, and only then releases their replies."""
    while True:
        waiting = [await queue.get()]
        while not queue.empty():
            waiting.append(queue.get_nowait())
        batch = Batch(store)
        results = [(reply, execute(batch, request)) for request, reply in waiting]
        if batch.changes:
            # A sync blocks its thread. In the meantime, the other tasks fill the queue again.
            await asyncio.to_thread(store.write, list(batch.changes.items()))
        for reply, result in results:
            reply.set_result(result)
