"""A worker with a long job gets no further ones while another is idle. This needs brokerd."""
import os

import pika

connection = pika.BlockingConnection(pika.URLParameters(os.environ.get("AMQP_URL", "amqp://guest:guest@127.0.0.1:5672/")))
channel = connection.channel()
channel.queue_declare("renderings", exclusive=True, arguments={"x-dispatch": "least-busy"})
started = []


def work(channel, method, _properties, body):
    print(f"{method.consumer_tag}: {body.decode()}", flush=True)
    if body != b"film":  # the film outlasts this program
        channel.basic_ack(method.delivery_tag)
    started.append(body.decode())


for worker in ["first", "second"]:
    channel.basic_consume("renderings", work, consumer_tag=worker)
for job in ["film", "icon", "logo", "photo"]:
    channel.basic_publish("", "renderings", job)
    while job not in started:
        connection.process_data_events(time_limit=1)
    channel.queue_declare("renderings", passive=True)  # returns when the queue has the acknowledgement
connection.close()
