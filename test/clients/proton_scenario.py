"""Everyday use of AMQP 1.0 with Qpid Proton.

Usage: proton_scenario.py PREFIX SENDER_HOST:PORT RECEIVER_HOST:PORT
The queues are those that TestAMQP10Clients declares; their names start with PREFIX.
"""

import sys
import uuid

from proton import Delivery, Described, Message, int32, symbol, timestamp, ulong
from proton.reactor import AtMostOnce, Filter
from proton.utils import BlockingConnection, LinkDetached

prefix = sys.argv[1]


def connect(address):
    return BlockingConnection("amqp://guest:guest@" + address, timeout=30)


def queue(name):
    return f"/queues/{prefix}-{name}"


def equal(got, want):
    assert got == want, f"got {got!r:.300}, want {want!r:.300}"


def take(receiver):
    message = receiver.receive()
    receiver.accept()
    return message


def drain(receiver, credit=100):
    """Returns the messages that the source has now, unsettled."""
    receiver.link.drain(credit)
    receiver.connection.wait(lambda: not receiver.link.draining() and not receiver.link.queued)
    return [receiver.fetcher.pop() for _ in range(receiver.fetcher.has_message)]


def refusal(attach):
    try:
        attach()
    except LinkDetached as e:
        return e.condition


def bodies_and_properties(a, b):
    bodies = ["grüße", b"\0\xff" * 200_000, {"k": [1, 2.5, None, symbol("s")]}, ulong(7)]
    fields = dict(id=uuid.uuid4(), correlation_id=ulong(9), subject="s", group_id="g", group_sequence=3,
                  durable=True, priority=6, properties={"n": int32(1), "at": timestamp(1234), "s": symbol("x")})
    for kind in "classic", "quorum":
        sender, receiver = a.create_sender(queue(kind)), b.create_receiver(queue(kind))
        for body in bodies:
            sender.send(Message(body, annotations={symbol("x-note"): "n"}, **fields))
            got = take(receiver)
            equal(repr(got.body), repr(body))
            equal(repr(got.properties), repr(fields["properties"]))
            equal({name: getattr(got, name) for name in fields}, fields)
            equal((got.annotations["x-note"], got.first_acquirer), ("n", True))


def outcomes(a, b):
    a.create_sender(queue("quorum")).send(Message("task", durable=True))
    receiver = b.create_receiver(queue("quorum"))
    receiver.receive()
    receiver.settle(Delivery.RELEASED)
    got = receiver.receive()
    equal((got.first_acquirer, got.delivery_count), (False, 0))
    state = receiver.fetcher.unsettled[0].local
    state.failed, state.annotations = True, {symbol("x-why"): "busy"}
    receiver.settle(Delivery.MODIFIED)
    got = receiver.receive()
    equal((got.delivery_count, got.annotations["x-why"]), (1, "busy"))
    receiver.reject()
    death = take(b.create_receiver(queue("classic"))).annotations["x-opt-deaths"].elements[0]
    equal((death["queue"], death["reason"]), (prefix + "-quorum", "rejected"))


def credit_and_drain(a, b):
    for kind in "classic", "quorum":
        sender = a.create_sender(queue(kind))
        for i in range(5):
            sender.send(Message(i, durable=True))
        receiver = b.create_receiver(queue(kind), credit=0, options=AtMostOnce())
        equal([[m.body for m in drain(receiver, 3)] for _ in range(3)], [[0, 1, 2], [3, 4], []])


def routing(a, b):
    equal(refusal(lambda: a.create_sender(queue("missing"))), "amqp:not-found")
    anonymous = a.create_sender(None)
    for to, want in [(f"/exchanges/amq.topic/{prefix}.x", Delivery.ACCEPTED), ("/exchanges/amq.topic/none", Delivery.RELEASED),
                     ("/exchanges/missing/key", Delivery.REJECTED)]:
        equal(anonymous.send(Message("event", address=to), error_states=[]).remote_state, want)
    got = take(b.create_receiver(queue("classic"))).annotations
    equal((got["x-exchange"], got["x-routing-key"]), ("amq.topic", prefix + ".x"))


def stream_filters(a, b):
    sender = a.create_sender(queue("stream"))
    for i, city in enumerate(["Bern", "Berlin", "Dublin", None, "Berlin"]):
        sender.send(Message(i, subject=city, priority=i, properties={"n": i, "the-city": city} if city else {}))
    for name, value, want in [
        ("amqp:properties-filter", {symbol("subject"): "&p:Ber"}, [0, 1, 4]),
        ("amqp:application-properties-filter", {"the-city": "&s:lin"}, [1, 2, 4]),
        ("sql-filter", "NOT (p.subject = 'Bern')", [1, 2, 4]),
        ("sql-filter", "n / 2 = 0.5 OR n IS NULL OR h.priority IN (2 * 2)", [1, 3, 4]),
        ("sql-filter", '[the-city] LIKE "B_r%n" AND n % 2 <> 1 AND UTC() > 0', [0, 4]),
    ]:
        offset = symbol("rabbitmq:stream-offset-spec")
        receiver = b.create_receiver(queue("stream"), name=str(value), options=Filter({
            offset: Described(offset, "first"), symbol(name): Described(symbol("amqp:" + name.removeprefix("amqp:")), value)}))
        equal([take(receiver).annotations["x-stream-offset"] for _ in want], want)


def run(*scenarios):
    for scenario in scenarios:
        a, b = connect(sys.argv[2]), connect(sys.argv[3])
        scenario(a, b)
        a.close()
        b.close()
        print("ok", scenario.__name__, flush=True)


if __name__ == "__main__":
    run(bodies_and_properties, outcomes, credit_and_drain, routing, stream_filters)
