"""A full queue makes its publisher wait for the consumer, and loses nothing."""
import os

import pika

connection = pika.BlockingConnection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672/")))
channel = connection.channel()
channel.queue_declare("thumbnails", durable=True, arguments={"x-max-length": 3, "x-overflow": "block-publish"})

# With confirm_delivery(), the fourth call would return only after a consumer has made room.
for n in range(10):
    channel.basic_publish("", "thumbnails", str(n))
print("in the queue:", channel.queue_declare("thumbnails", passive=True).method.message_count)

# Requests and acknowledgements pass the messages that wait, even on the same channel.
received = []
channel.basic_qos(prefetch_count=1)
for method, _properties, body in channel.consume("thumbnails"):
    received.append(body.decode())
    channel.basic_ack(method.delivery_tag)
    if len(received) == 10:
        break
print("received:", *received)
connection.close()
