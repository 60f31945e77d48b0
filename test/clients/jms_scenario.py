"""What a JMS provider asks of a broker, sent with Qpid Proton: transacted sessions, queue browsers,
selectors and temporary queues. RabbitMQ has none of them in this form.

The arguments are those of proton_scenario.py.
"""

import uuid

from proton import Delivery, Message
from proton.handlers import TransactionHandler
from proton.reactor import Copy, Selector

from proton_scenario import drain, equal, queue, refusal, run, take


class Session(TransactionHandler):
    """A transacted session: each commit or rollback begins the next transaction."""

    def __init__(self, connection):
        self.connection = connection
        self.begin()

    def begin(self):
        self.result = None
        self.tx = self.connection.container.declare_transaction(self.connection.conn, self, settle_before_discharge=True)
        self.connection.wait(lambda: self.tx.id)

    def send(self, sender, body):
        delivery = self.tx.send(sender.link, Message(body, durable=True))
        self.connection.wait(lambda: delivery.remote_state)

    def receive(self, receiver):
        message = receiver.receive()
        self.tx.accept(receiver.fetcher.unsettled.popleft())
        return message

    def end(self, want):
        self.tx.discharge(want == "rollback")
        self.connection.wait(lambda: self.result)
        equal(self.result, want)
        self.begin()

    def on_transaction_committed(self, event):
        self.result = "commit"

    def on_transaction_aborted(self, event):
        self.result = "rollback"

    def on_transaction_commit_failed(self, event):
        self.result = event.delivery.remote.condition


def browse(connection, kind, *options):
    browser = connection.create_receiver(queue(kind), credit=0, name=str(uuid.uuid4()), options=[Copy(), *options])
    bodies = [m.body for m in drain(browser)]
    while browser.fetcher.unsettled:
        browser.settle(Delivery.ACCEPTED)
    browser.close()
    return bodies


def transactions(a, b):
    session = Session(a)
    orders, invoices = a.create_sender(queue("quorum")), a.create_sender(queue("classic"))
    session.send(orders, "withdrawn")
    session.end("rollback")
    session.send(orders, "order")
    equal(browse(b, "quorum"), [])
    session.end("commit")
    equal(browse(b, "quorum"), ["order"])

    receiver = a.create_receiver(queue("quorum"), credit=0, name="worker")
    for end in "rollback", "commit":
        got = session.receive(receiver)
        equal((got.body, got.first_acquirer), ("order", end == "rollback"))
        session.send(invoices, "invoice at " + end)
        session.end(end)
    receiver.close()
    equal((browse(b, "quorum"), browse(b, "classic")), ([], ["invoice at commit"]))
    take(b.create_receiver(queue("classic")))


def browsers(a, b):
    for kind in "classic", "quorum":
        sender = a.create_sender(queue(kind))
        for i in range(6):
            sender.send(Message(i, durable=True, subject="odd" if i % 2 else "even", properties={"n": i}))
        equal(browse(b, kind), list(range(6)))
        equal(browse(b, kind, Selector("JMSType = 'odd' AND n BETWEEN 2 AND 5")), [3, 5])
        assert refusal(lambda: browse(b, kind, Selector("n ="))), "a malformed selector was taken"
        receiver = b.create_receiver(queue(kind))
        equal([(m.body, m.first_acquirer) for m in (take(receiver) for _ in range(6))], [(i, True) for i in range(6)])


def temporary_queue(a, b):
    replies = b.create_receiver(None, dynamic=True)
    a.create_sender(replies.link.remote_source.address).send(Message("reply"))
    equal(take(replies).body, "reply")


run(transactions, browsers, temporary_queue)
