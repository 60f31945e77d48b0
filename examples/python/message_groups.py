"""One queue, many workers, and the events of each customer in order. This needs brokerd."""
import os

import pika

connection = pika.BlockingConnection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672/")))
channel = connection.channel()
channel.queue_declare("customer-events", durable=True, arguments={
    "x-group-by": "header:customer", "x-delayed-retry-type": "all", "x-delayed-retry-min": 200})

seen = {"ada": [], "bob": []}
channel.confirm_delivery()
for step in ["created", "paid", "sent"]:
    for customer in seen:
        channel.basic_publish("", "customer-events", step, pika.BasicProperties(delivery_mode=2, headers={"customer": customer}))


def work(channel, method, properties, body):
    customer = properties.headers["customer"]
    if (customer, body) == ("ada", b"paid") and not method.redelivered:
        # Ada's later events wait for the retry. Bob's go on.
        channel.basic_reject(method.delivery_tag, requeue=True)
        return
    seen[customer].append(body.decode())
    channel.basic_ack(method.delivery_tag)


channel.basic_qos(prefetch_count=1)
for _ in range(3):
    channel.basic_consume("customer-events", work)
while sum(map(len, seen.values())) < 6:
    connection.process_data_events(time_limit=1)
for customer, steps in seen.items():
    print(f"{customer}: {' '.join(steps)}", flush=True)
connection.close()
