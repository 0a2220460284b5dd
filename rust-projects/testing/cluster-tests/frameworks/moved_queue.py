"""Controls the BullMQ application of the scripts that move a queue."""

import json
import os
import subprocess

from harness import HERE, TIMEOUT_S

APP = ["node", HERE / "apps/move_bullmq.js"]


def endpoint(address):
    host, port = address.split(":")
    return {"host": host, "port": int(port)}


def sentinels(nodes):
    return {"name": "keyproof", "sentinels": list(map(endpoint, nodes))}


class Side:
    """A queue on one server or cluster, with its worker and its producer."""

    def __init__(self, run, name, connection, queue="jobs"):
        self.run, self.name, self.connection = run, name, json.dumps(connection)
        self.variables = {"QUEUE": self.connection, "NAME": queue}

    def start(self, role):
        with open(self.run.dir / f"{self.name}-{role}.ids", "w") as ids:
            return self.run.start(self.name, [*APP, role, self.name], stdout=ids, **self.variables)

    def ids(self, role):
        return (self.run.dir / f"{self.name}-{role}.ids").read_text().split()

    def call(self, command, **variables):
        env = {**os.environ, **self.variables, **variables}
        return subprocess.check_output([*APP, command], env=env, text=True, timeout=TIMEOUT_S)

    def unfinished(self):
        return int(self.call("count"))


def stop(process):
    """Lets a producer or a worker finish its current jobs, and exit."""
    process.stdin.close()
    assert process.wait(TIMEOUT_S) == 0
