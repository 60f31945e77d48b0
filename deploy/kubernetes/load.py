"""A client that publishes with confirms and consumes, and knows which messages must arrive."""
import itertools
import random
import ssl
import time

import pika

from sandbox import background, names, until


class Load:
    """It leaves a backlog until finish, so that old messages have to survive each step."""

    def __init__(self, kind, service, password, ca):
        self.kind, self.service = kind, service
        self.options = {"port": 5671, "credentials": pika.PlainCredentials("admin", password), "heartbeat": 10,
                        "ssl_options": pika.SSLOptions(ssl.create_default_context(cafile=ca), service)}
        self.numbers, self.confirmed, self.received = itertools.count(), set(), set()
        self.publishing = True
        self.thread = background(self.work)

    def work(self):
        while self.publishing or self.confirmed - self.received:
            address = random.choice(until("a ready pod", lambda: names.get(self.service)))
            try:
                with pika.BlockingConnection(pika.ConnectionParameters(address, **self.options)) as connection:
                    self.use(connection.channel())
            except (pika.exceptions.AMQPError, pika.adapters.utils.connection_workflow.AMQPConnectorException, OSError):
                time.sleep(0.3)  # before it reconnects

    def use(self, channel):
        channel.queue_declare(self.kind, durable=True, passive=bool(self.confirmed), arguments={"x-queue-type": self.kind})
        channel.confirm_delivery()
        while self.publishing:
            number = next(self.numbers)
            channel.basic_publish("", self.kind, b"%1000d" % number, pika.BasicProperties(delivery_mode=2), mandatory=True)
            self.confirmed.add(number)
            if number % 3 == 0 and self.kind != "stream":
                self.take(channel, *channel.basic_get(self.kind))
            time.sleep(0.03)  # sets the rate
        channel.basic_qos(prefetch_count=500)
        for delivery in channel.consume(self.kind, inactivity_timeout=1, arguments={"x-stream-offset": "first"} if self.kind == "stream" else None):
            if not self.take(channel, *delivery):
                return

    def take(self, channel, method, _, body):
        if method:
            self.received.add(int(body))
            channel.basic_ack(method.delivery_tag)
        return method

    def progresses(self):
        before = len(self.confirmed)
        until(f"confirms from the {self.kind} queue", lambda: len(self.confirmed) > before + 5)

    def finish(self):
        self.publishing = False
        self.thread.join(120)
        lost = self.confirmed - self.received
        print(f"{self.kind}: {len(self.confirmed)} confirmed, {len(lost)} lost")
        assert not lost, sorted(lost)[:20]
