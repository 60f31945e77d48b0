# Protocol definitions: paths are those of the Go module, so that an import names the folder that it comes from.
version: v2
modules:
  - path: .
    includes:
      - proto
lint:
  use:
    - STANDARD
    - COMMENTS
  except:
    # Packages are named brokerd.*, and lie in proto/ as the Go packages do.
    - PACKAGE_DIRECTORY_MATCH
  ignore_only:
    # What nodes say to each other is documented with the Go packages that say it.
    COMMENTS:
      - proto/engine
      - proto/meta
      - proto/peer
    # Zero values that mean something: absent fields cost nothing on links and in the log.
    ENUM_ZERO_VALUE_SUFFIX:
      - proto/meta
      - proto/peer
    # The name is on the wire between nodes.
    SERVICE_SUFFIX:
      - proto/peer/v1/peer.proto
    # One of many that answer a call.
    RPC_RESPONSE_STANDARD_NAME:
      - proto/peer/v1/move.proto
    # ReceivePacked has the messages of Receive.
    RPC_REQUEST_RESPONSE_UNIQUE:
      - proto/peer/v1/move.proto
    RPC_REQUEST_STANDARD_NAME:
      - proto/peer/v1/move.proto
breaking:
  use:
    - FILE
