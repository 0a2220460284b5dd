import os
import time

from huey import RedisHuey

huey = RedisHuey(url=os.environ["REDIS_URL"], store_intermediate_errors=False)


@huey.task()
def now():
    return time.time()


@huey.task(retries=1, retry_delay=1, context=True)
def fail_once(task):
    if task.retries == 1:
        raise RuntimeError("the first attempt fails")
    return "second attempt"


def check():
    start = time.time()
    plain, delayed, retried = now(), now.schedule(delay=2), fail_once()
    assert plain.get(blocking=True) > start
    assert delayed.get(blocking=True) > start + 1
    assert retried.get(blocking=True) == "second attempt"
