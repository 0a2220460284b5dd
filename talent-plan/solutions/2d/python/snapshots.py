"""Lab 2D: snapshots replace the beginning of the log (Raft paper, section 7)."""

from persistence import Persistence


class Snapshots(Persistence):
    def load(self, disk):
        self.snapshot = disk.get("snapshot", {"index": 0, "term": 0})
        self.last = self.snapshot["index"]
        self.log = {self.last: {"term": self.snapshot["term"]}}
        if self.last > 0:
            self.install(self.last, self.snapshot["state"])
        super().load(disk)

    def install(self, index, state):
        self.committed = index
        self.answer["install"] = {"index": index, "state": state}

    def on_snapshot(self, event):
        index = event["index"]
        if index > self.snapshot["index"]:
            self.compact(index, self.log[index]["term"], event["state"])

    def compact(self, index, term, state):
        for old in [old for old in self.log if old <= index]:
            self.remove(old)
        # The term of the last removed entry stays in the log, for prevLogTerm and lastLogTerm.
        self.log[index] = {"term": term}
        self.last = max(self.last, index)
        self.snapshot = {"index": index, "term": term, "state": state}
        self.writes["snapshot"] = self.snapshot

    def replicate(self, peer):
        if self.next_index[peer] > self.snapshot["index"]:
            super().replicate(peer)
            return
        self.send(
            peer,
            "InstallSnapshot",
            lastIncludedIndex=self.snapshot["index"],
            lastIncludedTerm=self.snapshot["term"],
            data=self.snapshot["state"],
        )

    def on_InstallSnapshot(self, leader, message):
        self.follow()
        index, term = message["lastIncludedIndex"], message["lastIncludedTerm"]
        if index > self.committed:
            if not self.has(index, term):
                self.truncate(self.committed)
            self.compact(index, term, message["data"])
            self.install(index, message["data"])
        self.send(leader, "AppendEntriesReply", success=True, matchIndex=index)

    def on_AppendEntries(self, leader, message):
        if message["prevLogIndex"] >= self.snapshot["index"]:
            super().on_AppendEntries(leader, message)
            return
        # The entries in the snapshot are committed, so the leader has the same ones.
        self.follow()
        self.send(leader, "AppendEntriesReply", success=True, matchIndex=self.snapshot["index"])
