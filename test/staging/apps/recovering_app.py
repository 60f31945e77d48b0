"""Consumers that leave something behind when their node fails. Arguments: the flows to run.

A consumer recovers as RabbitMQ's Java client and Bunny do: after a lost connection it waits, and
repeats its whole set-up. A refused method or a cancel ends it for good. With --declare, the program
only declares the flows' queues, which places them on the node that it reaches.
"""
import sys
import time
from threading import Thread
from typing import Any, NamedTuple

import pika
from pika.adapters.blocking_connection import BlockingChannel
from pika.exceptions import AMQPError, ChannelClosedByBroker

from jobs import URL, complain, paced, say

PARAMETERS = pika.URLParameters(URL)
RECOVERY_DELAY = 5  # seconds, as in the Java client


class Topology(NamedTuple):
    queue: dict[str, Any]  # options of queue.declare
    exchanges: tuple[dict[str, Any], ...] = ()  # of exchange.declare, from amq.direct to the queue
    exclusive_consumer: bool = False


def durable(kind: str, single_active: bool = False) -> dict[str, Any]:
    single = {"x-single-active-consumer": True} if single_active else {}
    return {"durable": True, "arguments": {"x-queue-type": kind} | single}


AUTO_DELETE = {"auto_delete": True}
FLOWS = {
    "own_classic": Topology(durable("classic")),
    "far_classic": Topology(durable("classic")),
    "own_quorum": Topology(durable("quorum")),
    "far_quorum": Topology(durable("quorum")),
    "own_exclusive_consumer": Topology(durable("classic"), exclusive_consumer=True),
    "far_exclusive_consumer": Topology(durable("classic"), exclusive_consumer=True),
    "far_single_classic": Topology(durable("classic", single_active=True)),
    "far_single_quorum": Topology(durable("quorum", single_active=True)),
    "exclusive": Topology({"exclusive": True}),
    "server_named": Topology({"queue": "", "exclusive": True}, (AUTO_DELETE,)),
    "auto_delete": Topology(AUTO_DELETE, (AUTO_DELETE,)),
    "transient": Topology({}, ({},)),
    "expiring": Topology({"arguments": {"x-expires": 30_000}}, (AUTO_DELETE,)),
    "chained_exchanges": Topology({"exclusive": True}, (AUTO_DELETE, AUTO_DELETE | {"durable": True})),
}


def declare(channel: BlockingChannel, flow: str) -> str:
    """Declares the way from amq.direct to the flow's queue, and returns the queue's name."""
    name, source = f"recovering.{flow}", "amq.direct"
    for number, options in enumerate(FLOWS[flow].exchanges):
        exchange = f"{name}.{number}"
        channel.exchange_declare(exchange, **options)
        channel.exchange_bind(exchange, source, flow)
        source = exchange
    queue = channel.queue_declare(**{"queue": name} | FLOWS[flow].queue).method.queue
    channel.queue_bind(queue, source, flow)
    return queue


def work(flow: str) -> None:
    while True:
        try:
            channel = pika.BlockingConnection(PARAMETERS).channel()
            for delivery, _, body in channel.consume(declare(channel, flow), exclusive=FLOWS[flow].exclusive_consumer):
                say("done", body.decode())
                channel.basic_ack(delivery.delivery_tag)
            complain(f"{flow} ends", "cancelled")
            return
        except ChannelClosedByBroker as error:
            complain(f"{flow} ends", error)
            return
        except (AMQPError, OSError) as error:
            complain(f"work {flow}", error)
        time.sleep(RECOVERY_DELAY)


def publish(flow: str) -> None:
    """Reconnects after any error, so that only the consumer can make the flow stuck."""
    while True:
        try:
            with pika.BlockingConnection(PARAMETERS) as connection:
                channel = connection.channel()
                channel.confirm_delivery()
                for job in paced(flow):
                    channel.basic_publish("amq.direct", flow, job, pika.BasicProperties(delivery_mode=2), mandatory=True)
                    say("sent", job)
        except (AMQPError, OSError) as error:
            complain(f"publish {flow}", error)
        time.sleep(1)


def main(arguments: list[str]) -> None:
    if arguments[0] == "--declare":
        with pika.BlockingConnection(PARAMETERS) as connection:
            for flow in arguments[1:]:
                declare(connection.channel(), flow)
        return
    for flow in arguments:
        for role in (work, publish):
            Thread(target=role, args=(flow,)).start()


main(sys.argv[1:])
