import os
import time
from datetime import timedelta

from redis import Redis
from rq import Queue, Retry, get_current_job

REDIS_URL = os.environ["REDIS_URL"]


def now():
    return time.time()


def fail_once():
    if get_current_job().retries_left == 1:
        raise RuntimeError("the first attempt fails")
    return "second attempt"


def result(job):
    while job.get_status() != "finished":
        time.sleep(0.1)
    return job.return_value()


def check():
    queue, start = Queue(connection=Redis.from_url(REDIS_URL, socket_timeout=None)), time.time()
    plain = queue.enqueue(now)
    delayed = queue.enqueue_in(timedelta(seconds=2), now)
    retried = queue.enqueue(fail_once, retry=Retry(max=1))
    dependent = queue.enqueue(now, depends_on=delayed)
    assert plain.latest_result(timeout=180).return_value > start
    assert result(dependent) > result(delayed) > start + 1
    assert result(retried) == "second attempt"
