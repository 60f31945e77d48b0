"""A job moves on from a worker that hangs, and the next worker extends its lease. This needs brokerd."""
import os

import pika

connection = pika.BlockingConnection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672/")))
first, second = connection.channel(), connection.channel()
first.queue_declare("films", exclusive=True, arguments={"x-ack-lease": 2000})
first.basic_publish("", "films", "film")


def take(worker):
    worker.basic_qos(prefetch_count=1)
    method, _properties, _body = next(worker.consume("films"))
    return method.delivery_tag


lost = take(first)
print("first takes the film and hangs")

tag = take(second)  # after two seconds
print("second takes it over")
second.confirm_delivery()  # with mandatory, pika raises UnroutableError if the lease is lost
for scene in range(25):  # together they take longer than the lease
    connection.sleep(0.1)
    second.basic_publish("amq.lease", str(tag), b"", mandatory=True)
second.basic_ack(tag)
print("second is done")

first.basic_ack(lost)
first.queue_declare("films", passive=True)
print("first acknowledges late, and its channel is still open")
connection.close()
