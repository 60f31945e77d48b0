"""Everyday use of stomp.py, with the two sides on different nodes: stomp_scenario.py HOST:PORT HOST:PORT"""
import queue
import sys

import stomp


class Client(stomp.ConnectionListener):
    def __init__(self, kind, address):
        host, port = address.split(":")
        self.messages, self.receipts = queue.Queue(), queue.Queue()
        self.on_message = self.on_error = self.messages.put
        self.on_receipt = self.receipts.put
        self.conn = kind([(host, int(port))], **({} if kind is stomp.Connection10 else {"vhost": "/"}))
        self.conn.set_listener("", self)
        self.conn.connect("guest", "guest", wait=True)

    def subscribe(self, destination, **options):
        self.conn.subscribe(destination, id=destination, receipt="subscribed", **options)
        self.receipts.get(timeout=60)

    def expect(self, body):
        frame = self.messages.get(timeout=60)
        assert frame.body == body, frame
        return frame.headers


for kind in stomp.Connection10, stomp.Connection11, stomp.Connection12:
    name = kind.__name__
    shop, worker = Client(kind, sys.argv[1]), Client(stomp.Connection12, sys.argv[2])

    shop.subscribe(f"/topic/{name}.*")
    worker.conn.send(f"/topic/{name}.open", "Grüße", since="09:00")
    assert shop.expect("Grüße")["since"] == "09:00"

    worker.subscribe(f"/queue/{name}", ack="client-individual", headers={"prefetch-count": 1, "x-queue-type": "quorum"})
    for order in "first", "second":
        shop.conn.send(f"/queue/{name}", order, headers={"reply-to": "/temp-queue/answers", "correlation-id": order})
        worker.conn.nack(worker.expect(order)["ack"])
        request = worker.expect(order)
        tx = worker.conn.begin()
        worker.conn.send(request["reply-to"], "done", transaction=tx, headers={"correlation-id": request["correlation-id"]})
        worker.conn.ack(request["ack"], transaction=tx)
        worker.conn.commit(tx)
        assert shop.expect("done")["correlation-id"] == order

    shop.conn.disconnect()
    worker.conn.disconnect()
