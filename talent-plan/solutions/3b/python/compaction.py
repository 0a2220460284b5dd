"""Lab 3B: the store takes its own snapshots."""

import json

from store import Store


class Compaction(Store):
    def on_start(self, event):
        self.limit = event.get("limit")
        super().on_start(event)

    def commit(self, index):
        super().commit(index)
        if self.limit and len(json.dumps(self.log)) >= self.limit:
            # These are copies, because the snapshot must not change when later entries are applied.
            state = {"values": dict(self.values), "sessions": dict(self.sessions)}
            self.on_snapshot({"index": self.committed, "state": state})

    def install(self, index, state):
        super().install(index, state)
        if not self.limit:  # The snapshots of lab 2D do not contain a store.
            return
        self.values = dict(state["values"])
        self.sessions = dict(state["sessions"])
