"""Reads one event in each line, and prints one answer for each. You do not need to change this file."""

import json
import sys

from server import Server


def main():
    server = Server()
    for line in sys.stdin:
        answer = server.handle(json.loads(line))
        print(json.dumps(answer), flush=True)


main()
