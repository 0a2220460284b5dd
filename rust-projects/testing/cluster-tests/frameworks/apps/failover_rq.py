"""`produce` adds a job for each id on its standard input, and prints the id when the server has acknowledged the job.
`work` runs jobs, and prints their ids. Both print `failed` for each failure.
"""

import logging
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

from redis import RedisError, Sentinel
from redis.backoff import ExponentialBackoff
from redis.retry import Retry as RedisRetry
from rq import Queue, Retry, SimpleWorker


def print_id(id):
    os.write(1, f"{id}\n".encode())


def add(queue, id):
    # RQ counts it as a failed attempt if the reply that hands a job to the worker is lost.
    options = {"job_id": id, "retry": Retry(max=20), "job_timeout": 10}
    while True:
        try:
            if id.startswith("delayed"):
                queue.enqueue_in(timedelta(seconds=5), "failover_rq.print_id", id, **options)
            else:
                queue.enqueue("failover_rq.print_id", id, **options)
            return print_id(id)
        except RedisError as error:
            logging.error(error)
            print_id("failed")
            time.sleep(0.2)


if __name__ == "__main__":
    sentinels = [address.split(":") for address in os.environ["SENTINELS"].split(",")]
    sentinel = Sentinel(sentinels, sentinel_kwargs={"socket_timeout": 5, "retry": None}, socket_timeout=30)
    queue = Queue(connection=sentinel.master_for("keyproof", retry=RedisRetry(ExponentialBackoff(), 10)))
    if sys.argv[1] == "produce":
        with ThreadPoolExecutor(8) as pool:
            for line in sys.stdin:
                pool.submit(add, queue, line.strip())
    else:
        # By default, RQ looks for interrupted jobs only every ten minutes.
        worker = SimpleWorker([queue], maintenance_interval=5, worker_ttl=20, exception_handlers=[lambda *_: print_id("failed")])
        worker.work(with_scheduler=True, logging_level="WARNING")
