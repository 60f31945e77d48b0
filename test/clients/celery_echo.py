"""A Celery worker with default settings that runs a task for each line of its input. Arguments: addresses."""
import os
import sys
import threading

from celery import Celery, signals

app = Celery("echo", broker=[f"amqp://guest:guest@{address}//" for address in sys.argv[1:]])


@app.task(name="echo")
def echo(line):
    os.write(1, line.encode())  # the worker redirects sys.stdout


def send():
    for line in sys.stdin:
        echo.delay(line)


@signals.worker_ready.connect
def ready(**_):
    threading.Thread(target=send, daemon=True).start()


app.worker_main(["worker"])
