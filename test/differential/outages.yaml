# What brokerd loses in a short outage and RabbitMQ keeps. TestBadDays fails for any other loss. The
# rows also become a table in docs/compatibility.md:
#
#   go test ./test/differential -update
#
# faults   those of TestBadDays
# from     the shortest such fault, in the time that the test has measured
# queues   their kinds; "classic" is durable, and "auto-delete" is not
# loses    connection, queue (with its messages, bindings and consumer), binding, consumer or message
# if       traits that must all apply
#
# "The node" is the one that the fault hits. A client is "across" if either it or its queue is on
# that node, but not both. The traits are:
#
#   queue on the node, consumer on the node, publisher on the node, consumer across, publisher across
#   automatic acks                          of the queue's consumer
#   sent before, sent during, sent after    the fault
#   unconfirmed                             brokerd has not confirmed the message, asked or not

- faults: [pause, isolation]
  from: 4s
  queues: [classic, transient, exclusive, auto-delete]
  loses: message
  if: [sent during, unconfirmed, publisher across]
  manual: messages whose publisher and queue are separated; a publisher with confirms gets a nack

- faults: [pause, isolation]
  from: 4s
  queues: [classic, transient, auto-delete]
  loses: consumer
  if: [consumer across]
  manual: consumers that are separated from their queue; they get `basic.cancel`

- faults: [pause, isolation]
  from: 8s
  queues: [transient, exclusive, auto-delete]
  loses: queue
  if: [queue on the node]
  manual: the queues of that node, with their messages and bindings

- faults: [pause, isolation]
  from: 8s
  queues: [exclusive]
  loses: connection
  if: [queue on the node]
  manual: the connections that owned them; they are closed with 320

- faults: [pause, isolation]
  from: 4s
  queues: [auto-delete]
  loses: queue
  if: [consumer across]
  manual: a queue that is separated from its last consumer

- faults: [pause, isolation]
  from: 29s
  queues: [quorum]
  loses: message
  if: [sent during, unconfirmed, publisher on the node]
  manual: messages that have waited on that node for `quorum.publish_timeout`; a publisher with confirms gets a nack

- faults: [pause, isolation, cut link]
  from: 2s
  queues: [classic, quorum, transient, auto-delete]
  loses: message
  if: [sent during, automatic acks, consumer across]
  manual: deliveries with automatic acknowledgement that are on their way over a silent link
