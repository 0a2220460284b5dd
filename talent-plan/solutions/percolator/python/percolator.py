"""A timestamp oracle, a store and a client, after Figure 6 of the Percolator paper."""
from collections import defaultdict

LOCK_LIFETIME_MS = 1000
ROLLED_BACK = "rolled back"


class Oracle:
    def __init__(self):
        self.last = 0

    def handle(self, request, now):
        self.last += 1
        return {"ts": self.last}


class Row:
    """The three columns of one key."""

    def __init__(self):
        self.data = {}  # start_ts -> value
        self.lock = None
        self.write = {}  # start_ts -> commit_ts, or ROLLED_BACK

    def commits(self):
        return [(commit_ts, start_ts) for start_ts, commit_ts in self.write.items() if commit_ts != ROLLED_BACK]

    def is_locked_by(self, start_ts):
        return self.lock is not None and self.lock["start_ts"] == start_ts

    def get(self, ts):
        # An older transaction that holds a lock may still commit below ts.
        if self.lock and self.lock["start_ts"] <= ts:
            return {"status": "locked", **self.lock}
        visible = [commit for commit in self.commits() if commit[0] <= ts]
        return {"status": "ok", "value": self.data[max(visible)[1]] if visible else None}

    def prewrite(self, start_ts, value, primary, now):
        if start_ts in self.write:  # This is a late copy of the request.
            return self.outcome(start_ts)
        if any(commit_ts > start_ts for commit_ts, _ in self.commits()):
            return {"status": "conflict"}
        if self.lock and not self.is_locked_by(start_ts):
            return {"status": "locked", **self.lock}
        self.data[start_ts] = value
        self.lock = {"start_ts": start_ts, "primary": primary, "expires": now + LOCK_LIFETIME_MS}
        return {"status": "ok"}

    def commit(self, start_ts, commit_ts):
        if self.is_locked_by(start_ts):
            self.lock, self.write[start_ts] = None, commit_ts
        return self.outcome(start_ts)

    def rollback(self, start_ts):
        if self.is_locked_by(start_ts):
            self.lock = None
        # A commit stays. Otherwise, the record refuses all late requests of this transaction.
        self.write.setdefault(start_ts, ROLLED_BACK)
        return self.outcome(start_ts)

    def outcome(self, start_ts):
        commit_ts = self.write.get(start_ts, ROLLED_BACK)
        return {"status": "aborted"} if commit_ts == ROLLED_BACK else {"status": "ok", "commit_ts": commit_ts}


class Store:
    def __init__(self):
        self.rows = defaultdict(Row)

    def handle(self, request, now):
        row = self.rows[request["key"]]
        match request["type"]:
            case "get":
                return row.get(request["ts"])
            case "prewrite":
                return row.prewrite(request["start_ts"], request["value"], request["primary"], now)
            case "commit":
                return row.commit(request["start_ts"], request["commit_ts"])
            case "rollback":
                return row.rollback(request["start_ts"])


def store_of(key):
    return "store-1" if key < "m" else "store-2"


class Client:
    def __init__(self, node):
        self.node, self.start_ts, self.writes = node, None, {}

    def begin(self):
        self.start_ts, self.writes = self.timestamp(), {}

    def get(self, key):
        if key in self.writes:
            return self.writes[key]
        return self.ask("get", key, ts=self.start_ts)["value"]

    def set(self, key, value):
        self.writes[key] = value

    def commit(self):
        # All clients lock in the same order, so two clients never wait for each other.
        keys = sorted(self.writes)
        if not keys:
            return "committed"
        for key in keys:
            reply = self.ask("prewrite", key, start_ts=self.start_ts, value=self.writes[key], primary=keys[0])
            if reply["status"] != "ok":
                return self.abort(keys)
        # Every reader with a higher timestamp now finds either the locks or the commit.
        commit_ts = self.timestamp()
        if self.ask("commit", keys[0], start_ts=self.start_ts, commit_ts=commit_ts)["status"] != "ok":
            return self.abort(keys)
        for key in keys[1:]:
            self.ask("commit", key, start_ts=self.start_ts, commit_ts=commit_ts)
        return "committed"

    def abort(self, keys):
        for key in keys:
            self.ask("rollback", key, start_ts=self.start_ts)
        return "aborted"

    def ask(self, kind, key, **fields):
        """Sends a request to the store of the key, until no lock of another transaction blocks it."""
        while True:
            reply = self.retry(store_of(key), {"type": kind, "key": key, **fields})
            if reply["status"] != "locked":
                return reply
            if self.node.now < reply["expires"]:
                self.node.wait(50)
            else:
                self.resolve(key, reply)

    def resolve(self, key, lock):
        """Removes an expired lock. The rollback of the primary key fails if the transaction is committed."""
        primary = self.ask("rollback", lock["primary"], start_ts=lock["start_ts"])
        if "commit_ts" in primary:
            self.ask("commit", key, start_ts=lock["start_ts"], commit_ts=primary["commit_ts"])
        else:
            self.ask("rollback", key, start_ts=lock["start_ts"])

    def timestamp(self):
        return self.retry("oracle", {"type": "timestamp"})["ts"]

    def retry(self, to, request):
        """Repeats a request until a reply arrives. So this client always learns the outcome of its commit."""
        while True:
            if reply := self.node.request(to, request):
                return reply
