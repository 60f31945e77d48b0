"""MQTT 5 with Paho for Python: a pool of workers answers requests. Arguments: three addresses."""
import queue
import sys

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties


def connect(address, topic, on_message):
    client, granted = mqtt.Client(protocol=mqtt.MQTTv5), queue.Queue()
    client.username_pw_set("guest", "guest")
    client.on_message = on_message
    client.on_subscribe = lambda _client, _data, _id, reasons, _properties: granted.put(reasons[0].value)
    host, port = address.rsplit(":", 1)
    client.connect(host, int(port))
    client.subscribe(topic, qos=1)
    client.loop_start()
    assert granted.get(timeout=30) == 1
    return client


def work(client, _data, request):
    busy.add(client)
    client.publish(request.properties.ResponseTopic, request.payload * 2, qos=1, properties=request.properties)


busy, replies, pairs = set(), queue.Queue(), [("b", "1"), ("a", "ü"), ("b", "2")]
workers = [connect(address, "$share/pool/python/+/ask", work) for address in sys.argv[2:]]
asker = connect(sys.argv[1], "python/replies", lambda _client, _data, reply: replies.put(reply))
for i in range(40):
    properties = Properties(PacketTypes.PUBLISH)
    properties.ResponseTopic, properties.CorrelationData, properties.UserProperty = "python/replies", bytes([255, i]), pairs
    asker.publish("python/v1.2/ask", bytes([i]), qos=i % 3, properties=properties)
    reply = replies.get(timeout=30)
    assert (reply.payload, reply.properties.CorrelationData, reply.properties.UserProperty) == (bytes([i, i]), bytes([255, i]), pairs)
assert busy == set(workers)
