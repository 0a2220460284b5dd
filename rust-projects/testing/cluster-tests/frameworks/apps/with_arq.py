import asyncio
import os
import time

from arq import Retry, create_pool
from arq.connections import RedisSettings


async def now(_):
    return time.time()


async def fail_once(context):
    if context["job_try"] == 1:
        raise Retry(defer=0.1)
    return context["job_try"]


class Worker:
    functions = [now, fail_once]
    redis_settings = RedisSettings.from_dsn(os.environ["REDIS_URL"])
    redis_settings.conn_timeout = 60


async def add_jobs():
    pool, start = await create_pool(Worker.redis_settings), time.time()
    plain = await pool.enqueue_job("now")
    delayed = await pool.enqueue_job("now", _defer_by=2)
    retried = await pool.enqueue_job("fail_once")
    assert await plain.result() > start
    assert await delayed.result() > start + 1
    assert await retried.result() == 2


def check():
    asyncio.run(add_jobs())
