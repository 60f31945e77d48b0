package stream

import (
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/filter"
	"github.com/brokerd/brokerd/amqp/wire10"
	"github.com/brokerd/brokerd/internal/scratch"
)

// selector evaluates queue.Filter.Expression for one cursor.
type selector struct {
	filter  *filter.Filter
	message wire10.Message
}

// encodings holds the buffers of selectsRecord, so that an idle reader has none.
var encodings scratch.Pool[[]byte]

// newSelector returns nil for an empty expression.
func newSelector(expression []byte) (*selector, error) {
	if len(expression) == 0 {
		return nil, nil
	}
	s := new(selector)
	set, _, err := wire10.Parse(expression)
	if err == nil {
		s.filter, err = filter.Compile(set)
	}
	if err != nil {
		return nil, Refusal(err.Error())
	}
	return s, nil
}

// selects tests an encoded message. Other bytes count as a message without properties.
func (s *selector) selects(message []byte) bool {
	if wire10.ParseMessage(message, &s.message) != nil {
		s.message = wire10.Message{}
	}
	selected := s.filter.Match(&s.message)
	s.message = wire10.Message{} // an idle reader must not pin a block
	return selected
}

// selectsRecord tests the ordinary record at the start of b, in the form that a reader would get.
func (s *selector) selectsRecord(b, tail []byte) bool {
	var r block.Record
	if _, err := block.Parse(b, tail, &r); err != nil {
		return s.selects(nil)
	}
	message := convert.AppendAMQP10(encodings.Get(), &r)
	if len(message) <= block.TargetLen {
		defer encodings.Put(message[:0])
	}
	return s.selects(message)
}
