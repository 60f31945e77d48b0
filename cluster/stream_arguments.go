package cluster

import (
	"math"
	"slices"

	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/clock"
)

// Arguments of basic.consume for streams.
const (
	argStreamOffset     = "x-stream-offset"
	argStreamFilter     = "x-stream-filter"
	argStreamUnfiltered = "x-stream-match-unfiltered"
	argStreamTracking   = "x-stream-automatic-offset-tracking"
)

// streamOnlyArguments are refused for other queues, as in RabbitMQ.
var streamOnlyArguments = []string{argStreamOffset, argStreamFilter, argStreamUnfiltered}

// CheckStreamArguments is CheckConsumeArguments for a stream. tag is empty if the client gave none.
func CheckStreamArguments(name, vhost, tag string, args wire.Table, now *clock.Clock) (ConsumeArguments, error) {
	c, err := CheckConsumeArguments(name, vhost, slices.DeleteFunc(slices.Clone(args), func(f wire.Field) bool {
		return slices.Contains(streamOnlyArguments, f.Name)
	}))
	if err != nil {
		return c, err
	}
	c.Reading = new(queue.Reading)
	for _, f := range args {
		if want := setReading(c.Reading, f, tag, now); want != "" {
			return c, errBadArgument(f.Name, "invalid arg '%s' for %s: expected %s", f.Name, resource{kindQueue, CleanName(name), vhost}, want)
		}
	}
	return c, nil
}

// setReading applies one argument to r. If that is invalid, it returns what was expected.
func setReading(r *queue.Reading, f wire.Field, tag string, now *clock.Clock) (want string) {
	switch v := f.Value; f.Name {
	case argAckLease:
		if v.ByValue().Int != 0 {
			return "0, because streams have no leases"
		}
	case argStreamOffset:
		var ok bool
		if r.From, ok = positionOf(v, now); !ok {
			return "first, last, next, an offset, a timestamp, or an interval such as 1h"
		}
	case argStreamFilter:
		values := v.Array
		if v.Kind != wire.KindArray {
			values = []wire.Value{v}
		}
		for _, v := range values {
			if v.Kind != wire.KindString {
				return "a string or an array of strings"
			}
			r.Filter.Values = append(r.Filter.Values, v.Str)
		}
	case argStreamUnfiltered, argStreamTracking:
		switch {
		case v.Kind != wire.KindBool:
			return "a boolean"
		case v.Int == 0:
		case f.Name == argStreamUnfiltered:
			r.Filter.Unfiltered = true
		case tag == "":
			return "a consumer tag, under which the offset is stored"
		default:
			r.Name = tag
		}
	}
	return ""
}

var namedPositions = map[string]queue.PositionKind{"first": queue.AtFirst, "last": queue.AtLast, "next": queue.AtNext}

// positionOf parses x-stream-offset.
func positionOf(v wire.Value, now *clock.Clock) (p queue.Position, ok bool) {
	switch v = v.ByValue(); v.Kind {
	case wire.KindTimestamp:
		return queue.Position{Kind: queue.AtTime, Time: min(max(v.Int, 0), math.MaxInt64/1000) * 1000}, true
	case wire.KindString:
		if p.Kind, ok = namedPositions[v.Str]; ok {
			return p, true
		}
		age, ok := policy.ParseAge(v.Str)
		return queue.Position{Kind: queue.AtTime, Time: now.Ago(age)}, ok
	}
	return queue.Position{Kind: queue.AtOffset, Offset: uint64(max(v.Int, 0))}, v.IsInteger()
}
