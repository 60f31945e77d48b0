package admin

import (
	"bytes"

	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/brokerd/brokerd/amqp/wire"
)

// boundedCodec does not decode requests with too many values: two bytes on the wire become a
// message of their own in memory. gRPC reports every error of a codec as Internal, so the codec
// only marks the request, and checkDecoded refuses it.
type boundedCodec struct{ encoding.CodecV2 }

func newBoundedCodec() boundedCodec { return boundedCodec{encoding.GetCodecV2(grpcproto.Name)} }

// notDecoded is the mark: an unknown field with the highest number.
var notDecoded = protowire.AppendVarint(protowire.AppendTag(nil, protowire.MaxValidNumber, protowire.VarintType), 1)

func (c boundedCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(proto.Message)
	if !ok || data.Len() <= wire.MaxRequestValues {
		return c.CodecV2.Unmarshal(data, v)
	}
	buf := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buf.Free()
	if countValues(buf.ReadOnlyData(), m.ProtoReflect().Descriptor(), 0) > wire.MaxRequestValues {
		m.ProtoReflect().SetUnknown(bytes.Clone(notDecoded))
		return nil
	}
	return proto.Unmarshal(buf.ReadOnlyData(), m)
}

func checkDecoded(request any) error {
	if m, ok := request.(proto.Message); ok && bytes.Equal(m.ProtoReflect().GetUnknown(), notDecoded) {
		return violation("request", "want at most %d values", wire.MaxValues)
	}
	return nil
}

// countValues counts the elements of lists and maps in an encoded message. It stops beyond the
// bound, and where the decoder would fail.
func countValues(b []byte, d protoreflect.MessageDescriptor, depth int) (n int) {
	for len(b) > 0 && n <= wire.MaxRequestValues && depth <= protowire.DefaultRecursionLimit {
		number, kind, size := protowire.ConsumeField(b)
		if size < 0 {
			break
		}
		var content []byte
		if kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			content, _ = protowire.ConsumeBytes(b[tag:])
		}
		b = b[size:]
		f := d.Fields().ByNumber(number)
		if f == nil {
			continue
		}
		if f.Cardinality() == protoreflect.Repeated {
			n++
		}
		if f.IsPacked() {
			n += len(content) // an element takes at least a byte
		} else if f.Message() != nil {
			n += countValues(content, f.Message(), depth+1)
		}
	}
	return n
}
