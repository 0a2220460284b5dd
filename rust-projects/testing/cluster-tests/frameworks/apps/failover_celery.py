"""Adds a job for each id on its standard input, and prints the id when the server has acknowledged the job.
The worker prints the id of each job that it runs. Both print `failed` for each failure.
"""

import logging
import os
import sys
import time

from celery.signals import task_failure, task_internal_error
from cut_off_celery import app


@app.task(name="print_id")
def print_id(id):
    os.write(1, f"{id}\n".encode())


@task_failure.connect
@task_internal_error.connect
def fail(exception, **_):
    logging.error(repr(exception))
    print_id("failed")


def add(id):
    while True:
        try:
            print_id.apply_async([id], countdown=5 if id.startswith("delayed") else None)
            return print_id(id)
        except Exception as error:
            fail(error)
            time.sleep(0.2)


if __name__ == "__main__":
    for line in sys.stdin:
        add(line.strip())
