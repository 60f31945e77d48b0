# yaml-language-server: $schema=../docs/definitions.schema.json
#
# Each paid order gets an invoice. The queue has a replica on each of three nodes.

exchanges:
  - {name: shop, type: topic}

queues:
  - name: invoices
    arguments:
      x-queue-type: quorum
      x-message-ttl: 604800000 # a week

bindings:
  - {source: shop, destination: invoices, destination_type: queue, routing_key: "*.paid"}

expected_routes:
  - {exchange: shop, routing_key: order.paid, queues: [invoices]}
