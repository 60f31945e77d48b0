"""Celery tasks for the commands "celery worker" and "celery flower". Run as a program, it sends them."""
import itertools
import os
import threading
import time
import traceback

from celery import Celery

app = Celery("jobs")  # reads CELERY_BROKER_URL


def say(line):
    os.write(1, f"{line}\n".encode())  # the worker redirects sys.stdout


@app.task(name="work")
def work(job):
    say(f"done {job}")


def send(flow, sender):
    for number in itertools.count(1):
        try:
            sender.send_task("work", [f"{flow} {number}"])
            say(f"sent {flow} {number}")
        except Exception:
            traceback.print_exc()
        time.sleep(0.4)


if __name__ == "__main__":
    confirming = Celery(broker_transport_options={"confirm_publish": True})
    threading.Thread(target=send, args=("confirm", confirming), daemon=True).start()
    send("default", app)
