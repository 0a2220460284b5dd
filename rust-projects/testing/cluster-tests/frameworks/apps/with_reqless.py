import json
import os
import tempfile
import time

from reqless import Client
from reqless.workers.serial import SerialWorker

client = Client(os.environ["REDIS_URL"])


class Now:
    @staticmethod
    def process(job):
        job.data = json.dumps(time.time())
        job.complete()


class FailOnce:
    @staticmethod
    def process(job):
        if job.retries_left == job.original_retries:
            job.retry()
        else:
            job.data = json.dumps("second attempt")
            job.complete()


def result(job_id):
    while (job := client.jobs[job_id]).state != "complete":
        assert job.state != "failed", job.failure
        time.sleep(0.1)
    return json.loads(job.data)


def check():
    queue = client.queues["default"]
    start = time.time()
    plain = queue.put(Now, "{}")
    delayed = queue.put(Now, "{}", delay=2)
    retried = queue.put(FailOnce, "{}")
    assert result(plain) > start
    assert result(delayed) > start + 1
    assert result(retried) == "second attempt"


if __name__ == "__main__":
    SerialWorker(["default"], client, interval=0.1, sandbox=tempfile.mkdtemp()).run()
