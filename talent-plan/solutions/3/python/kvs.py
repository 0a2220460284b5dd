"""The command line of the store."""
import sys

import server
from store import Store

USAGE = "usage: kvs set KEY VALUE | get KEY | rm KEY | --addr IP:PORT | -V"


def main(arguments):
    """Executes one command. Returns the exit code."""
    match arguments:
        case ["-V"]:
            print("kvs 0.1.0")
        case ["set", key, value]:
            Store().set(key, value)
        case ["get", key]:
            value = Store().get(key)
            print("Key not found" if value is None else value)
        case ["rm", key]:
            if not Store().remove(key):
                print("Key not found")
                return 1
        case ["--addr", address]:
            host, port = address.rsplit(":", 1)
            server.run(Store(), host, int(port))
        case _:
            print(USAGE, file=sys.stderr)
            return 2
    return 0


sys.exit(main(sys.argv[1:]))
