# yaml-language-server: $schema=../../docs/definitions.schema.json

expected_routes:
  - exchange: orders
    routing_key: order.created.digital
    queues: [billing]
  - exchange: orders
    routing_key: order.created.parcel
    headers: {country: de}
    queues: [billing, shipping]
  - exchange: orders
    routing_key: order.created.parcel
    headers: {country: no}
    queues: [billing, shipping, customs]
  - exchange: orders
    routing_key: oder.created
    queues: [failed]
