"""Reads events and prints answers. Write your code in percolator.py."""
import json
import sys

from percolator import Client, Oracle, Store


class Node:
    """The connection to the simulator. `now` is the time in milliseconds."""

    def __init__(self):
        self.now, self.answer, self.last_id = 0, None, 0

    def next_event(self):
        """Prints the answer to the previous event, and reads the next event."""
        if self.answer is not None:
            print(json.dumps(self.answer), flush=True)
        line = sys.stdin.readline()
        if not line:
            sys.exit()
        event = json.loads(line)
        self.now, self.answer = event["now"], {}
        return event

    def send(self, to, message):
        self.answer.setdefault("send", []).append({"to": to, "message": message})

    def request(self, to, message):
        """Sends the message once. Returns the reply, or None after 100 ms."""
        self.last_id += 1
        self.send(to, {**message, "id": self.last_id})
        return self.wait(100, self.last_id)

    def wait(self, milliseconds, reply_id=None):
        """Lets this much time pass, or returns the reply with this id."""
        deadline = self.answer["wake"] = self.now + milliseconds
        while self.now < deadline:
            event = self.next_event()
            if event["event"] == "message" and event["message"]["id"] == reply_id:
                return event["message"]
        return None


def main():
    node = Node()
    name = node.next_event()["id"]
    client, server = Client(node), Oracle() if name == "oracle" else Store()
    while True:
        match node.next_event():
            case {"event": "message", "from": sender, "message": request} if not name.startswith("client"):
                node.send(sender, {**server.handle(request, node.now), "id": request["id"]})
                continue
            case {"event": "begin"}:
                client.begin()
                result = {}
            case {"event": "get", "key": key}:
                result = {"value": client.get(key)}
            case {"event": "set", "key": key, "value": value}:
                client.set(key, value)
                result = {}
            case {"event": "commit"}:
                result = {"outcome": client.commit()}
            case _:
                continue
        node.answer["result"] = result


main()
