"""Lab 2B: log replication (Raft paper, sections 5.3 and 5.4)."""

from election import Election


class Replication(Election):
    def on_start(self, event):
        super().on_start(event)
        # The log maps indexes to entries. Entry 0 has no command: it only gives entry 1 a predecessor.
        self.log = {0: {"term": 0}}
        self.last = self.committed = 0

    def append(self, entry):
        self.last += 1
        self.log[self.last] = entry

    def remove(self, index):
        del self.log[index]

    def truncate(self, last):
        while self.last > last:
            self.remove(self.last)
            self.last -= 1

    def has(self, index, term):
        return index in self.log and self.log[index]["term"] == term

    def request_vote(self, peer):
        self.send(peer, "RequestVote", lastLogIndex=self.last, lastLogTerm=self.log[self.last]["term"])

    def may_vote_for(self, candidate, message):
        theirs = (message["lastLogTerm"], message["lastLogIndex"])
        ours = (self.log[self.last]["term"], self.last)
        return theirs >= ours and super().may_vote_for(candidate, message)

    def become_leader(self):
        self.next_index = {peer: self.last + 1 for peer in self.peers}
        self.match_index = {peer: 0 for peer in self.peers}
        # An entry of the new term lets the leader commit the entries of earlier terms.
        self.append({"term": self.term, "command": None})
        super().become_leader()

    def on_propose(self, event):
        if self.role == "leader":
            self.append({"term": self.term, "command": event["command"]})
            self.send_heartbeats()

    def replicate(self, peer):
        previous = self.next_index[peer] - 1
        self.send(
            peer,
            "AppendEntries",
            prevLogIndex=previous,
            prevLogTerm=self.log[previous]["term"],
            entries=[self.log[index] for index in range(previous + 1, self.last + 1)],
            leaderCommit=self.committed,
        )

    def on_AppendEntries(self, leader, message):
        self.follow()
        index = message["prevLogIndex"]
        if not self.has(index, message["prevLogTerm"]):
            self.send(leader, "AppendEntriesReply", success=False, matchIndex=min(index - 1, self.last))
            return
        for entry in message["entries"]:
            index += 1
            if not self.has(index, entry["term"]):
                self.truncate(index - 1)
                self.append(entry)
        self.commit(min(message["leaderCommit"], index))
        self.send(leader, "AppendEntriesReply", success=True, matchIndex=index)

    def on_AppendEntriesReply(self, peer, message):
        if self.role != "leader":
            return
        index = message["matchIndex"]
        if message["success"]:
            self.match_index[peer] = max(self.match_index[peer], index)
            self.next_index[peer] = self.match_index[peer] + 1
            self.count_copies()
        elif self.match_index[peer] <= index < self.next_index[peer] - 1:
            # Other refusals are late or repeated: they contain no news.
            self.next_index[peer] = index + 1
            self.replicate(peer)

    def count_copies(self):
        index = sorted([self.last, *self.match_index.values()])[-self.majority]
        if self.has(index, self.term):
            self.commit(index)

    def commit(self, index):
        while self.committed < index:
            self.committed += 1
            self.apply(self.committed, self.log[self.committed]["command"])

    def apply(self, index, command):
        self.answer["apply"].append({"index": index, "command": command})
