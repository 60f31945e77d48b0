# yaml-language-server: $schema=../../docs/definitions.schema.json
#
# Parcels for Norway need a declaration.

exchanges:
  - name: by-country
    type: headers
    internal: true

queues:
  - name: customs

bindings:
  - source: by-country
    destination: customs
    destination_type: queue
    arguments:
      x-match: all
      country: no
