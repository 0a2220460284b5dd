class Server:
    def handle(self, event):
        """Returns the answer to one event. Both are dictionaries; raft-protocol.md of the course lists their fields."""
        return {"role": "follower", "term": 0, "wake": 0, "send": []}
