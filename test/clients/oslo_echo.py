"""An RPC server of oslo.messaging with default settings, called for each line of the input. Arguments: addresses."""
import logging
import sys
import threading

import oslo_messaging
from oslo_config import cfg


class Endpoint:
    def echo(self, _context, line):
        return line


def call(line):
    sys.stdout.write(client.call({}, "echo", line=line))
    sys.stdout.flush()


logging.basicConfig(level=logging.INFO)
url = "rabbit://" + ",".join("guest:guest@" + address for address in sys.argv[1:]) + "/"
transport = oslo_messaging.get_rpc_transport(cfg.CONF, url)
oslo_messaging.get_rpc_server(transport, oslo_messaging.Target(topic="echo", server="one"), [Endpoint()]).start()
client = oslo_messaging.RPCClient(transport, oslo_messaging.Target(topic="echo"))
last = None
for text in sys.stdin:
    if last:
        last.join(5)  # a call that precedes the server's recovery takes a minute to time out
    last = threading.Thread(target=call, args=(text,), daemon=True)
    last.start()
