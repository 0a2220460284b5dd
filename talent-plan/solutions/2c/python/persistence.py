"""Lab 2C: term, vote and log survive a crash (Raft paper, figure 2, "persistent state")."""

from replication import Replication


class Persistence(Replication):
    def handle(self, event):
        self.writes = {}
        answer = super().handle(event)
        if [self.term, self.voted_for] != self.saved:
            self.saved = self.writes["term and vote"] = [self.term, self.voted_for]
        return {**answer, "write": self.writes}

    def on_start(self, event):
        super().on_start(event)
        self.load(event["disk"])

    def load(self, disk):
        self.term, self.voted_for = self.saved = disk.get("term and vote", [0, None])
        while entry := disk.get(f"entry {self.last + 1}"):
            self.last += 1
            self.log[self.last] = entry

    def append(self, entry):
        super().append(entry)
        self.writes[f"entry {self.last}"] = entry

    def remove(self, index):
        super().remove(index)
        self.writes[f"entry {index}"] = None
