"""A work queue over AMQP 1.0 with Qpid Proton. The worker gives one task back, and gets it again."""

import os

from proton import Message, Terminus
from proton.reactor import LinkOption
from proton.utils import BlockingConnection


class Durable(LinkOption):
    def apply(self, link):
        link.target.durability = Terminus.DELIVERIES


def main():
    connection = BlockingConnection(os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672/"))

    # The address /queue/NAME declares the queue, while /queues/NAME needs one that exists.
    sender = connection.create_sender("/queue/example-tasks", options=Durable())
    tasks = ["resize", "flaky"]
    for task in tasks:
        sender.send(Message(task, durable=True))  # returns when the broker has accepted it

    receiver = connection.create_receiver("/queues/example-tasks")
    while tasks:
        message = receiver.receive()
        if message.body == "flaky" and message.first_acquirer:
            receiver.release(delivered=False)
            print(f"{message.body}: given back")
        else:
            receiver.accept()
            tasks.remove(message.body)
            print(f"{message.body}: done")
    connection.close()


main()
