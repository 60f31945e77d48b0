"""A test with a broker of its own. Run it with pytest; it needs pika, and brokerd in PATH."""
import json
import subprocess

import pika
import pytest


@pytest.fixture
def broker():
    with subprocess.Popen(["brokerd", "dev", "--temporary"], stdout=subprocess.PIPE) as process:
        try:
            yield json.loads(process.stdout.readline())
        finally:
            process.terminate()


def test_order_arrives(broker):
    with pika.BlockingConnection(pika.URLParameters(broker["url"])) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.queue_declare("orders", durable=True)
        channel.basic_publish("", "orders", b"shoes")
        _, _, body = channel.basic_get("orders", auto_ack=True)
    assert body == b"shoes"
