package admin

import (
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/wire"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// text makes s valid UTF-8, as protobuf strings must be.
func text(s string) string {
	if utf8.ValidString(s) {
		return s
	}
	return strings.ToValidUTF8(s, string(utf8.RuneError))
}

func texts(list []string) []string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = text(s)
	}
	return out
}

// timeOf converts Unix milliseconds, and 0 to nil.
func timeOf(ms int64) *timestamppb.Timestamp {
	if ms == 0 {
		return nil
	}
	return timestamppb.New(time.UnixMilli(ms))
}

// fieldsOf converts a table. The last of several fields with the same name wins.
func fieldsOf(t wire.Table) map[string]*adminv1.Value {
	if len(t) == 0 {
		return nil
	}
	m := make(map[string]*adminv1.Value, len(t))
	for _, f := range t {
		m[text(f.Name)] = valueOf(f.Value)
	}
	return m
}

// Fields converts stored arguments for the API.
func Fields(stored []byte) map[string]*adminv1.Value { return fieldsOf(tableIn(stored)) }

func valueOf(v wire.Value) *adminv1.Value {
	if v.IsInteger() {
		return &adminv1.Value{Kind: &adminv1.Value_IntValue{IntValue: v.Int}}
	}
	switch v.Kind {
	case wire.KindBool:
		return &adminv1.Value{Kind: &adminv1.Value_BoolValue{BoolValue: v.Int != 0}}
	case wire.KindFloat, wire.KindDouble:
		return &adminv1.Value{Kind: &adminv1.Value_DoubleValue{DoubleValue: v.Float}}
	case wire.KindString:
		if !utf8.ValidString(v.Str) {
			return &adminv1.Value{Kind: &adminv1.Value_BytesValue{BytesValue: []byte(v.Str)}}
		}
		return &adminv1.Value{Kind: &adminv1.Value_StringValue{StringValue: v.Str}}
	case wire.KindBinary:
		return &adminv1.Value{Kind: &adminv1.Value_BytesValue{BytesValue: []byte(v.Str)}}
	case wire.KindTimestamp:
		return &adminv1.Value{Kind: &adminv1.Value_TimestampValue{TimestampValue: v.Int}}
	case wire.KindDecimal:
		scaled := new(big.Rat).SetFrac(big.NewInt(v.Int), new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(v.Scale)), nil))
		return &adminv1.Value{Kind: &adminv1.Value_DecimalValue{DecimalValue: scaled.FloatString(int(v.Scale))}}
	case wire.KindTable:
		return &adminv1.Value{Kind: &adminv1.Value_TableValue{TableValue: &adminv1.Table{Fields: fieldsOf(v.Table)}}}
	case wire.KindArray:
		array := &adminv1.Array{}
		for _, e := range v.Array {
			array.Values = append(array.Values, valueOf(e))
		}
		return &adminv1.Value{Kind: &adminv1.Value_ArrayValue{ArrayValue: array}}
	}
	return &adminv1.Value{}
}

// tableOf converts a table in a request, and sorts it by name. Errors name field.
func tableOf(field string, m map[string]*adminv1.Value) (wire.Table, error) {
	if size := proto.Size(&adminv1.Table{Fields: m}); size > maxProtoTable {
		return nil, violation(field, "got %d bytes, want at most %d", size, wire.MaxTableLen)
	}
	t, err := tableAt(field, m, 1)
	if err != nil {
		return nil, err
	}
	if wire.CheckBounds(t.Encode()) != nil {
		return nil, violation(field, "want at most %d bytes and %d values", wire.MaxTableLen, wire.MaxValues)
	}
	return t, nil
}

// maxProtoTable bounds a table in a request before it is converted. Protobuf needs up to some
// 16 bytes more for a value than AMQP does.
const maxProtoTable = wire.MaxTableLen + 16*wire.MaxValues

func tableAt(field string, m map[string]*adminv1.Value, depth int) (wire.Table, error) {
	if len(m) == 0 {
		return nil, nil
	}
	if depth > wire.MaxDepth {
		return nil, violation(field, "want at most %d tables in each other", wire.MaxDepth)
	}
	names := slices.Sorted(maps.Keys(m))
	for _, name := range names {
		if name == "" || len(name) > maxShort {
			return nil, violation(field, "got a name of %d bytes, want 1 to %d", len(name), maxShort)
		}
	}
	t := make(wire.Table, 0, len(names))
	for _, name := range names {
		v, err := readValue(within(field, "."+name), m[name], depth)
		if err != nil {
			return nil, err
		}
		t = append(t, wire.Field{Name: name, Value: v})
	}
	return t, nil
}

// maxShort is the length of a short string of AMQP in bytes.
const maxShort = 255

func checkShort(field, value string) error {
	if len(value) > maxShort {
		return violation(field, "got %d bytes, want at most %d", len(value), maxShort)
	}
	return nil
}

// within extends a field path for errors, up to a limit: deep paths could take gigabytes.
func within(field, part string) string {
	if len(field) > maxShort {
		return field
	}
	return field + part
}

func readValue(field string, v *adminv1.Value, depth int) (wire.Value, error) {
	switch k := v.GetKind().(type) {
	case nil:
		return wire.Value{Kind: wire.KindVoid}, nil
	case *adminv1.Value_BoolValue:
		return wire.Bool(k.BoolValue), nil
	case *adminv1.Value_IntValue:
		if k.IntValue >= math.MinInt32 && k.IntValue <= math.MaxInt32 {
			return wire.Int32(int32(k.IntValue)), nil
		}
		return wire.Int64(k.IntValue), nil
	case *adminv1.Value_DoubleValue:
		return wire.Double(k.DoubleValue), nil
	case *adminv1.Value_StringValue:
		return wire.String(k.StringValue), nil
	case *adminv1.Value_BytesValue:
		return wire.Binary(k.BytesValue), nil
	case *adminv1.Value_TimestampValue:
		return wire.Timestamp(uint64(k.TimestampValue)), nil
	case *adminv1.Value_DecimalValue:
		return readDecimal(field, k.DecimalValue)
	case *adminv1.Value_TableValue:
		t, err := tableAt(field, k.TableValue.GetFields(), depth+1)
		return wire.TableValue(t), err
	case *adminv1.Value_ArrayValue:
		if depth >= wire.MaxDepth {
			return wire.Value{}, violation(field, "want at most %d arrays and tables in each other", wire.MaxDepth)
		}
		values := make([]wire.Value, 0, len(k.ArrayValue.GetValues()))
		for i, e := range k.ArrayValue.GetValues() {
			one, err := readValue(within(field, fmt.Sprintf("[%d]", i)), e, depth+1)
			if err != nil {
				return wire.Value{}, err
			}
			values = append(values, one)
		}
		return wire.ArrayValue(values...), nil
	}
	return wire.Value{}, violation(field, "unknown kind of value")
}

func readDecimal(field, s string) (wire.Value, error) {
	if len(s) > 2*maxShort { // parsing takes quadratic time
		return wire.Value{}, violation(field, "got %d bytes, want a decimal number of at most 32 bits without its point", len(s))
	}
	whole, fraction, _ := strings.Cut(s, ".")
	digits, ok := new(big.Int).SetString(whole+fraction, 10)
	if !ok || len(fraction) > 255 || digits.Sign() < 0 || digits.BitLen() > 32 {
		return wire.Value{}, violation(field, "got %q, want a decimal number of at most 32 bits without its point", s)
	}
	return wire.Value{Kind: wire.KindDecimal, Scale: uint8(len(fraction)), Int: digits.Int64()}, nil
}

// stringProperty points to the same property in the API's and in AMQP's form.
type stringProperty struct {
	name string
	flag wire.PropertyFlag
	api  **string
	amqp *string
}

func stringProperties(api *adminv1.Properties, amqp *wire.Properties) []stringProperty {
	return []stringProperty{
		{"content_type", wire.FlagContentType, &api.ContentType, &amqp.ContentType},
		{"content_encoding", wire.FlagContentEncoding, &api.ContentEncoding, &amqp.ContentEncoding},
		{"correlation_id", wire.FlagCorrelationID, &api.CorrelationId, &amqp.CorrelationID},
		{"reply_to", wire.FlagReplyTo, &api.ReplyTo, &amqp.ReplyTo},
		{"expiration", wire.FlagExpiration, &api.Expiration, &amqp.Expiration},
		{"message_id", wire.FlagMessageID, &api.MessageId, &amqp.MessageID},
		{"type", wire.FlagType, &api.Type, &amqp.Type},
		{"user_id", wire.FlagUserID, &api.UserId, &amqp.UserID},
		{"app_id", wire.FlagAppID, &api.AppId, &amqp.AppID},
		{"cluster_id", wire.FlagClusterID, &api.ClusterId, &amqp.ClusterID},
	}
}

func propertiesOf(raw []byte) *adminv1.Properties {
	p, err := wire.ParseProperties(raw)
	if err != nil {
		return &adminv1.Properties{} // unreachable: validated when published
	}
	out := &adminv1.Properties{Headers: fieldsOf(p.Headers), EmptyHeaders: p.Has(wire.FlagHeaders) && len(p.Headers) == 0}
	for _, f := range stringProperties(out, &p) {
		if p.Has(f.flag) {
			*f.api = new(text(*f.amqp))
		}
	}
	if p.Has(wire.FlagDeliveryMode) {
		out.DeliveryMode = new(uint32(p.DeliveryMode))
	}
	if p.Has(wire.FlagPriority) {
		out.Priority = new(uint32(p.Priority))
	}
	if p.Has(wire.FlagTimestamp) {
		out.Timestamp = &timestamppb.Timestamp{Seconds: int64(p.Timestamp)}
	}
	return out
}

func readProperties(p *adminv1.Properties) (out wire.Properties, err error) {
	if p == nil {
		return out, nil
	}
	if out.Headers, err = tableOf("properties.headers", p.GetHeaders()); err != nil {
		return out, err
	}
	if p.GetEmptyHeaders() {
		out.Flags |= wire.FlagHeaders
	}
	for _, f := range stringProperties(p, &out) {
		if *f.api == nil {
			continue
		}
		*f.amqp = **f.api
		if err := checkShort("properties."+f.name, *f.amqp); err != nil {
			return out, err
		}
		out.Flags |= f.flag
	}
	if p.DeliveryMode != nil {
		if *p.DeliveryMode > math.MaxUint8 {
			return out, violation("properties.delivery_mode", "got %d, want at most %d", *p.DeliveryMode, math.MaxUint8)
		}
		out.DeliveryMode = uint8(*p.DeliveryMode)
		out.Flags |= wire.FlagDeliveryMode
	}
	if p.Priority != nil {
		if *p.Priority > math.MaxUint8 {
			return out, violation("properties.priority", "got %d, want at most %d", *p.Priority, math.MaxUint8)
		}
		out.Priority = uint8(*p.Priority)
		out.Flags |= wire.FlagPriority
	}
	if p.Timestamp != nil {
		out.Timestamp = uint64(max(p.Timestamp.GetSeconds(), 0))
		out.Flags |= wire.FlagTimestamp
	}
	return out, nil
}
