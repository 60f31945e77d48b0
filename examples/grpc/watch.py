"""Applies a file of definitions to the virtual host /, and then follows the names of its queues.

    watch.py FILE NODE:PORT...

BROKERD_USER, BROKERD_PASSWORD and BROKERD_CA give the login and the file of the cluster's CA.
"""
import base64
import itertools
import os
import pathlib
import sys
import time

import grpc
from brokerd_admin.v1 import definition_pb2, definition_pb2_grpc, queue_pb2, queue_pb2_grpc, watch_pb2, watch_pb2_grpc

file, addresses = pathlib.Path(sys.argv[1]), sys.argv[2:]
login = base64.b64encode(f"{os.environ['BROKERD_USER']}:{os.environ['BROKERD_PASSWORD']}".encode()).decode()
credentials = grpc.composite_channel_credentials(
    grpc.ssl_channel_credentials(pathlib.Path(os.environ["BROKERD_CA"]).read_bytes()),
    grpc.metadata_call_credentials(lambda _, give: give([("authorization", "Basic " + login)], None)))
# Without pings, a watch would wait for ever on a node whose machine has gone.
nodes = [grpc.secure_channel(address, credentials, [("grpc.keepalive_time_ms", 10_000)]) for address in addresses]


def list_queues(node):
    """Returns the names, and the revision after which to watch."""
    names, revisions, token = set(), [], ""
    while token or not revisions:
        page = queue_pb2_grpc.QueueServiceStub(node).ListQueues(queue_pb2.ListQueuesRequest(vhost="/", page_token=token), timeout=30)
        names.update(queue.name for queue in page.queues)
        revisions.append(page.revision)
        token = page.next_page_token
    return names, min(revisions)


content = definition_pb2.DefinitionFile(name=file.name, content=file.read_bytes())
definition_pb2_grpc.DefinitionServiceStub(nodes[0]).ApplyDefinitions(definition_pb2.ApplyDefinitionsRequest(vhost="/", files=[content]), timeout=60)

revision = 0
for node in itertools.cycle(nodes):
    try:
        if not revision:
            queues, revision = list_queues(node)
            print("listed", *sorted(queues), flush=True)
        for response in watch_pb2_grpc.WatchServiceStub(node).WatchTopology(watch_pb2.WatchTopologyRequest(vhost="/", after_revision=revision)):
            for change in response.changes:
                if change.HasField("queue"):
                    print("deleted" if change.deleted else "put", change.queue.name, flush=True)
            revision = response.revision
    except grpc.RpcError as error:
        if error.code() in (grpc.StatusCode.UNAUTHENTICATED, grpc.StatusCode.PERMISSION_DENIED):
            raise
        if error.code() == grpc.StatusCode.OUT_OF_RANGE:  # the changes since then are gone
            revision = 0
        print("trying the next node:", error.details(), file=sys.stderr)
        time.sleep(1)
