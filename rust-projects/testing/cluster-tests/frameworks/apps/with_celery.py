import os
import time

from celery import Celery, chord

app = Celery(broker=os.environ["REDIS_URL"], backend=os.environ["REDIS_URL"])


@app.task
def now():
    return time.time()


@app.task(bind=True)
def fail_once(task):
    if task.request.retries == 0:
        raise task.retry(countdown=0.1)
    return task.request.retries + 1


@app.task
def count(results):
    return len(results)


def check():
    start = time.time()
    plain, delayed, retried = now.delay(), now.apply_async(countdown=2), fail_once.delay()
    assert plain.get() > start
    assert delayed.get() > start + 1
    assert retried.get() == 2
    assert chord([now.s(), now.s(), now.s()])(count.s()).get() == 3
    # Remote control uses publish and subscribe.
    assert app.control.ping(timeout=60, limit=1)
