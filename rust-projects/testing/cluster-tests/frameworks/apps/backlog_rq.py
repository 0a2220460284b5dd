"""The scenarios of RQ for `backlog`."""

import hashlib
import json
import os
import random
import sys
import time
from datetime import timedelta

from redis import Redis
from rq import Queue, SimpleWorker
from rq.registry import clean_registries
from rq.suspension import is_suspended, resume, suspend

PIPELINE_JOBS = 1000
# RQ compresses the arguments of a job, so they are random.
DATA = random.Random(1).randbytes(1024)
DAY_S = 86_400
NEVER = 2**40


def succeed(data):
    return len(data)


def fail(data):
    raise RuntimeError("failed")


class BurstWorker(SimpleWorker):
    """A worker without the thread for commands, which can delay its exit by a minute, until its keys are about to expire."""

    def subscribe(self):
        pass


def job_id(number):
    """Returns an id of the usual length. Its order is unrelated to `number`."""
    return hashlib.sha1(str(number).encode()).hexdigest()[:36]


class Backlog:
    def __init__(self, jobs_variable="JOBS"):
        self.size = int(os.environ[jobs_variable])
        self.db = Redis.from_url(os.environ["REDIS_URL"])
        self.queue = Queue(connection=self.db)

    def step(self, name, operation):
        """Runs an operation, and prints its result together with the state that it leaves."""
        start = time.monotonic()
        value = operation()
        seconds = time.monotonic() - start

        if isinstance(value, list) and len(value) > 10:
            value = [len(value), hashlib.sha1(repr(value).encode()).hexdigest()]
        registries = [getattr(self.queue, f"{state}_job_registry") for state in ("scheduled", "finished", "failed", "canceled")]
        counts = [self.queue.count, *(registry.get_job_count(cleanup=False) for registry in registries)]
        result = {"value": value, "counts": counts, "keys": self.db.dbsize()}
        print(json.dumps({"name": name, "result": result, "seconds": seconds}), flush=True)

    def middle(self, offset):
        """Returns a job near the middle of the backlog."""
        return self.queue.fetch_job(job_id(self.size // 2 + offset))

    def copy_first_job(self, registry=None):
        """Adds copies of job 0 to `registry`, or to the queue."""
        first = job_id(0)
        keys = [key.decode() for key in self.db.keys(f"*{first}*")]
        score = registry is not None and self.db.zscore(registry.key, first)

        for start in range(1, self.size, PIPELINE_JOBS):
            ids = [job_id(number) for number in range(start, min(start + PIPELINE_JOBS, self.size))]
            pipeline = self.db.pipeline(transaction=False)
            for id in ids:
                for key in keys:
                    pipeline.copy(key, key.replace(first, id))
            if registry is None:
                pipeline.rpush(self.queue.key, *ids)
            else:
                pipeline.zadd(registry.key, dict.fromkeys(ids, score + start // PIPELINE_JOBS))
            pipeline.execute()

    def fill_queue(self):
        self.queue.enqueue(succeed, DATA, job_id=job_id(0))
        self.step("fill", self.copy_first_job)

    def fill_registry(self, function, registry):
        self.queue.enqueue(function, DATA, job_id=job_id(0), result_ttl=DAY_S)
        worker = BurstWorker([self.queue], connection=self.db)
        worker.work(burst=True, logging_level="CRITICAL")

        # The worker leaves keys that expire within minutes, so their number would depend on the server's speed.
        self.db.delete(*(key for key in self.db.keys() if 0 <= self.db.ttl(key) < DAY_S // 2))
        self.step("fill", lambda: self.copy_first_job(registry))


def queued():
    backlog = Backlog()
    db, queue, step = backlog.db, backlog.queue, backlog.step
    backlog.fill_queue()

    step("count", lambda: queue.count)
    step("list all ids", lambda: queue.job_ids)
    step("list a page of jobs", lambda: [job.id for job in queue.get_jobs(backlog.size // 2, 20)])
    step("position of one job", lambda: backlog.middle(0).get_position())
    step("cancel one job", lambda: backlog.middle(0).cancel())
    step("delete one job", lambda: backlog.middle(1).delete())
    step("remove one job", lambda: queue.remove(backlog.middle(2)))
    step("suspend", lambda: [suspend(db), is_suspended(db)])
    step("resume", lambda: [resume(db), is_suspended(db)])
    step("empty", queue.empty)


def deleted():
    backlog = Backlog()
    backlog.fill_queue()
    backlog.step("delete the queue", backlog.queue.delete)


def scheduled():
    backlog = Backlog()
    queue, step = backlog.queue, backlog.step
    registry = queue.scheduled_job_registry
    queue.enqueue_in(timedelta(days=1), succeed, DATA, job_id=job_id(0))
    step("fill", lambda: backlog.copy_first_job(registry))

    step("next jobs to enqueue", lambda: registry.get_jobs_to_schedule(NEVER))
    step("enqueue one job", lambda: registry.requeue(backlog.middle(0)).id)
    step("cancel one job", lambda: backlog.middle(1).cancel())
    step("remove all", lambda: registry.remove_jobs(NEVER))


def finished():
    backlog = Backlog()
    registry = backlog.queue.finished_job_registry
    backlog.fill_registry(succeed, registry)

    backlog.step("delete one job", lambda: backlog.middle(0).delete())
    backlog.step("maintenance of a worker", lambda: clean_registries(backlog.queue))
    backlog.step("clean", lambda: registry.cleanup(NEVER))


def failed():
    backlog = Backlog()
    registry, step = backlog.queue.failed_job_registry, backlog.step
    backlog.fill_registry(fail, registry)

    step("count", lambda: registry.count)
    step("list all ids", registry.get_job_ids)
    step("requeue one job", lambda: backlog.middle(0).requeue().id)
    step("remove one job", lambda: registry.remove(backlog.middle(1), delete_job=True))
    step("clean", lambda: registry.cleanup(NEVER))


def loops():
    backlog = Backlog("LOOP_JOBS")
    registry = backlog.queue.failed_job_registry
    backlog.fill_registry(fail, registry)

    # `rq requeue --all` does the same.
    backlog.step("requeue all", lambda: [registry.requeue(id).id for id in registry.get_job_ids()])
    backlog.step("compact", backlog.queue.compact)


def main():
    scenarios = {scenario.__name__: scenario for scenario in (queued, deleted, scheduled, finished, failed, loops)}
    if len(sys.argv) > 1:
        scenarios[sys.argv[1]]()
    else:
        print("\n".join(scenarios))
