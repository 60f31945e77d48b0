# Run by go generate ./proto. The plugin for messages is the one of the library in go.mod.
version: v2
plugins:
  - local: [go, run, google.golang.org/protobuf/cmd/protoc-gen-go]
    out: .
    opt: paths=source_relative
  - local: [go, run, google.golang.org/grpc/cmd/protoc-gen-go-grpc@v1.6.2]
    out: .
    opt: paths=source_relative
  - local: [go, run, github.com/brokerd/brokerd/proto/reference]
    out: .
    strategy: all
