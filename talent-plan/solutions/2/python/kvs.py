"""The command line of the store."""

import sys

from store import Store

USAGE = "usage: kvs set KEY VALUE | get KEY | rm KEY | batch | -V"


def main(arguments: list[str]) -> int:
    """Runs the program. Returns the exit code."""
    match arguments:
        case ["-V"]:
            print("kvs 0.1.0")
            return 0
        case ["batch"]:
            return batch(Store())
        case _:
            return execute(Store(), arguments)


def batch(store: Store) -> int:
    """Executes each line of standard input as a command, until one fails."""
    for line in sys.stdin:
        if code := execute(store, line.split()):
            return code
    return 0


def execute(store: Store, command: list[str]) -> int:
    """Executes one command. Returns the exit code."""
    match command:
        case ["set", key, value]:
            store.set(key, value)
        case ["get", key]:
            stored = store.get(key)
            print("Key not found" if stored is None else stored)
        case ["rm", key]:
            if not store.remove(key):
                print("Key not found")
                return 1
        case _:
            print(USAGE, file=sys.stderr)
            return 2
    return 0


sys.exit(main(sys.argv[1:]))
