# yaml-language-server: $schema=../../docs/definitions.schema.json
#
# Dead letters, and orders that match no binding, wait for a person.

exchanges:
  - name: dead-letters
    type: fanout

queues:
  - name: failed

bindings:
  - {source: dead-letters, destination: failed, destination_type: queue}

policies:
  - name: keep-unrouted-orders
    pattern: ^orders$
    apply-to: exchanges
    definition:
      alternate-exchange: dead-letters
