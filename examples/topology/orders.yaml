# yaml-language-server: $schema=../../docs/definitions.schema.json
#
# Orders go to billing and, unless they are digital, to shipping.

x-work-queue: &work-queue
  x-queue-type: quorum
  x-delivery-limit: 5
  x-dead-letter-exchange: dead-letters

exchanges:
  - name: orders
    type: topic

queues:
  - name: billing
    arguments: *work-queue
  - name: shipping
    arguments:
      <<: *work-queue
      x-message-ttl: 86400000

bindings:
  - {source: orders, destination: billing, destination_type: queue, routing_key: order.#}
  - {source: orders, destination: shipping, destination_type: queue, routing_key: order.*.parcel}
  - {source: orders, destination: by-country, destination_type: exchange, routing_key: "#.parcel"}
