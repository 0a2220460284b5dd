"""Adds a job each second, and prints its result. The client receives the result as a subscriber."""

import logging
import os
import time

from celery import Celery

url = ";".join(f"sentinel://{address}" for address in os.environ["SENTINELS"].split(","))
name = {"master_name": "keyproof"}
app = Celery(broker=url, backend=url, broker_transport_options=name, result_backend_transport_options=name)


@app.task(name="now")
def now():
    return time.time()


if __name__ == "__main__":
    while True:
        try:
            print(now.delay().get(timeout=5), flush=True)
        except Exception as error:
            logging.error(repr(error))
        time.sleep(1)
