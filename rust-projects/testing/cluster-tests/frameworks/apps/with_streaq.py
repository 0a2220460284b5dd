import asyncio
import os
import time
from datetime import timedelta

from streaq import StreaqRetry, Worker

worker = Worker(redis_url=os.environ["REDIS_URL"])


@worker.task
async def now():
    return time.time()


@worker.task
async def fail_once():
    if fail_once.context.tries == 1:
        raise StreaqRetry(delay=timedelta(seconds=0.1))
    return fail_once.context.tries


async def result(task):
    return (await task.result()).result


async def add_jobs():
    async with worker:
        start = time.time()
        plain = await now.enqueue()
        delayed = await now.enqueue().start(delay=timedelta(seconds=2))
        retried = await fail_once.enqueue()
        assert await result(plain) > start
        assert await result(delayed) > start + 1
        assert await result(retried) == 2


def check():
    asyncio.run(add_jobs())


if __name__ == "__main__":
    worker.run_sync()
