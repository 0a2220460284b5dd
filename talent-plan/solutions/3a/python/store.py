"""Lab 3A: a key-value store that executes each request once (Raft paper, section 8)."""

from snapshots import Snapshots


class Store(Snapshots):
    def on_start(self, event):
        self.values = {}
        # The number and the result of each client's latest request. The keys are strings, as in JSON.
        self.sessions = {}
        super().on_start(event)

    def on_request(self, event):
        # Reads go through the log too: a server cannot know by itself that it is still the leader.
        self.on_propose({"command": [event["client"], event["number"], event["command"]]})

    def apply(self, index, request):
        super().apply(index, request)
        # The first entry of a leader and the commands of the earlier labs are not requests.
        if not isinstance(request, list):
            return
        client, number, command = request
        latest, result = self.sessions.get(str(client), (0, None))
        if number > latest:
            latest, result = number, self.execute(*command)
            self.sessions[str(client)] = (latest, result)
        if number == latest and self.role == "leader":
            self.answer["reply"].append({"client": client, "number": number, "result": result})

    def execute(self, operation, key, value=None):
        if operation == "put":
            self.values[key] = value
            return "OK"
        if operation == "increment":
            self.values[key] = self.values.get(key, 0) + 1
        return self.values.get(key)
