import os
import time

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from dramatiq.middleware import CurrentMessage
from dramatiq.results import Results
from dramatiq.results.backends import RedisBackend

broker = RedisBroker(url=os.environ["REDIS_URL"])
broker.add_middleware(CurrentMessage())
broker.add_middleware(Results(backend=RedisBackend(url=os.environ["REDIS_URL"]), store_results=True))
dramatiq.set_broker(broker)


@dramatiq.actor
def now():
    return time.time()


@dramatiq.actor(min_backoff=100)
def fail_once():
    retries = CurrentMessage.get_current_message().options.get("retries", 0)
    if retries == 0:
        raise RuntimeError("the first attempt fails")
    return retries + 1


def check():
    start = time.time()
    messages = now.send(), now.send_with_options(delay=2000), fail_once.send()
    plain, delayed, retried = (message.get_result(block=True, timeout=180_000) for message in messages)
    assert plain > start
    assert delayed > start + 1
    assert retried == 2
