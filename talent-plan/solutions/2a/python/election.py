"""Lab 2A: leader election (Raft paper, section 5.2)."""

import random
from collections import defaultdict

HEARTBEAT_MS = 100
ELECTION_TIMEOUT_MS = (300, 600)


class Election:
    def handle(self, event):
        self.now = event["now"]
        self.answer = defaultdict(list)
        if method := getattr(self, "on_" + event["event"], None):
            method(event)
        return {"role": self.role, "term": self.term, "wake": self.wake, **self.answer}

    def on_start(self, event):
        self.id = event["id"]
        self.peers = [server for server in event["servers"] if server != self.id]
        self.majority = len(event["servers"]) // 2 + 1
        self.random = random.Random(event["seed"])
        self.role, self.term, self.voted_for, self.votes = "follower", 0, None, set()
        self.reset_election_timer()

    def reset_election_timer(self):
        self.wake = self.now + self.random.randint(*ELECTION_TIMEOUT_MS)

    def send(self, to, kind, **fields):
        self.answer["send"].append({"to": to, "message": {"type": kind, "term": self.term, **fields}})

    def on_wake(self, event):
        if self.role == "leader":
            self.send_heartbeats()
        else:
            self.start_election()

    def start_election(self):
        self.role, self.term, self.voted_for = "candidate", self.term + 1, self.id
        self.votes = {self.id}
        self.reset_election_timer()
        for peer in self.peers:
            self.request_vote(peer)

    def request_vote(self, peer):
        self.send(peer, "RequestVote")

    def on_message(self, event):
        sender, message = event["from"], event["message"]
        if message["term"] > self.term:
            if self.role == "leader":
                self.reset_election_timer()
            self.role, self.term, self.voted_for = "follower", message["term"], None
        if message["term"] == self.term:
            if method := getattr(self, "on_" + message["type"], None):
                method(sender, message)
        # The message is from an earlier term. A refusal tells the sender the current term.
        elif message["type"] == "RequestVote":
            self.send(sender, "RequestVoteReply", voteGranted=False)
        elif not message["type"].endswith("Reply"):
            self.send(sender, "AppendEntriesReply", success=False, matchIndex=0)

    def on_RequestVote(self, candidate, message):
        granted = self.may_vote_for(candidate, message)
        if granted:
            self.voted_for = candidate
            self.reset_election_timer()
        self.send(candidate, "RequestVoteReply", voteGranted=granted)

    def may_vote_for(self, candidate, message):
        return self.voted_for in (None, candidate)

    def on_RequestVoteReply(self, voter, message):
        if self.role == "candidate" and message["voteGranted"]:
            self.votes.add(voter)
            if len(self.votes) >= self.majority:
                self.become_leader()

    def become_leader(self):
        self.role = "leader"
        self.send_heartbeats()

    def send_heartbeats(self):
        self.wake = self.now + HEARTBEAT_MS
        for peer in self.peers:
            self.replicate(peer)

    def replicate(self, peer):
        self.send(peer, "AppendEntries")

    def on_AppendEntries(self, leader, message):
        self.follow()
        self.send(leader, "AppendEntriesReply", success=True)

    def follow(self):
        self.role = "follower"
        self.reset_election_timer()
