"""A device with a retained status, a will, and commands that wait while it is offline.

Needs paho-mqtt. MQTT_ADDRESS names the broker; the default is 127.0.0.1:1883.
"""
import os
import queue
import socket

import paho.mqtt.client as mqtt

HOST, PORT = os.environ.get("MQTT_ADDRESS", "127.0.0.1:1883").rsplit(":", 1)
STATUS, COMMANDS = "pumps/7/status", "pumps/7/commands"


def connect(client_id, topic, will=None):
    """Returns a subscribed client and its inbox. One with a will keeps its session."""
    inbox, subscribed = queue.Queue(), queue.Queue()
    client = mqtt.Client(client_id=client_id, clean_session=not will, reconnect_on_failure=False)
    client.username_pw_set("guest", "guest")
    if will:
        client.will_set(STATUS, will, qos=1, retain=True)
    client.on_message = lambda _client, _data, message: inbox.put(message.payload.decode())
    client.on_subscribe = lambda *_: subscribed.put(True)
    client.connect(HOST, int(PORT), keepalive=30)
    client.subscribe(topic, qos=2)
    client.loop_start()
    subscribed.get(timeout=30)
    return client, inbox


def start_pump():
    client, inbox = connect("pump-7", COMMANDS, will="offline")
    client.publish(STATUS, "online", qos=1, retain=True).wait_for_publish()
    return client, inbox


pump, _ = start_pump()
office, statuses = connect("office", "pumps/+/status")
print("office sees:", statuses.get(timeout=30))  # retained before the office subscribed

pump.socket().shutdown(socket.SHUT_RDWR)  # the line breaks, so the broker publishes the will
print("office sees:", statuses.get(timeout=30))
office.publish(COMMANDS, "dose 5 ml", qos=2).wait_for_publish()  # QoS 2: never twice

pump, commands = start_pump()
print("office sees:", statuses.get(timeout=30))
print("pump does:", commands.get(timeout=30))

pump.publish(STATUS, None, qos=1, retain=True).wait_for_publish()  # deletes the retained status
for each in pump, office:
    each.disconnect()
    each.loop_stop()
