package exchange

import (
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
)

// The headers CC and BCC of a message name further routing keys (docs/behaviour.md 9.4).
const (
	headerCC  = "CC"
	headerBCC = "BCC"
)

// MaxKeyLen is the longest routing key in bytes.
const MaxKeyLen = 255

// Copies are the routing keys that the headers of a message add to its own.
type Copies struct {
	Keys   [][]byte // keys from CC and BCC in header order, newly allocated
	Blind  [][]byte // those of BCC
	HasBCC bool     // the message has the header BCC, which consumers must not see, see [RemoveBCC]
}

// CopiesOf reads the CC and BCC keys of a header table, and skips items that are not valid routing
// keys. It returns PRECONDITION_FAILED if either header is not an array.
func CopiesOf(headers []byte) (c Copies, err *wire.Error) {
	_ = wire.WalkTable(headers, func(name []byte, v wire.RawValue) bool {
		blind := string(name) == headerBCC
		if !blind && string(name) != headerCC {
			return true
		}
		if v.Kind != wire.KindArray {
			err = wire.Errorf(wire.PreconditionFailed, "invalid message: {unacceptable_type_in_header,\"%s\",%s}", name, v.Kind)
			return false
		}
		c.HasBCC = c.HasBCC || blind
		for _, item := range v.Value().Array {
			if item.Kind != wire.KindString || len(item.Str) > MaxKeyLen {
				continue
			}
			c.Keys = append(c.Keys, []byte(item.Str))
			if blind {
				c.Blind = append(c.Blind, []byte(item.Str))
			}
		}
		return true
	})
	return c, err
}

// RemoveBCC returns properties without the header BCC.
func RemoveBCC(properties []byte) ([]byte, error) {
	p, err := wire.ParseProperties(properties)
	if err != nil {
		return nil, err
	}
	p.Headers = slices.DeleteFunc(p.Headers, func(f wire.Field) bool { return f.Name == headerBCC })
	return p.Append(nil), nil
}
