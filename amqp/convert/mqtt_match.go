package convert

import (
	"bytes"
	"strings"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/exchange"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// Topics are the names under which MQTT filters find a message. A routing key does not tell which of
// its dots were slashes, so the topics that come from keys also match a filter's KeyFilter.
type Topics struct {
	Published []byte   // as an MQTT client wrote it; nil if none did, or if it equals Key
	Key       []byte   // from the routing key; nil if that does not count
	Copies    [][]byte // from the keys in CC and BCC
}

// TopicsOf returns the topics of a message with the further routing keys extra. The key of a message
// from MQTT counts only with ByKey. It may use the capacity of scratch.
func (t TopicRules) TopicsOf(scratch, key, envelope []byte, extra [][]byte) Topics {
	var copies [][]byte
	for _, key := range extra {
		copies = append(copies, appendTopic(nil, key))
	}
	switch topic := PublishedTopic(key, envelope); {
	case topic == nil:
		return Topics{nil, appendTopic(scratch[:0], key), copies}
	case !t.ByKey:
		return Topics{topic, nil, copies}
	case bytes.IndexByte(topic, '.') < 0:
		return Topics{nil, topic, copies}
	default:
		return Topics{topic, t.escape(appendTopic(scratch[:0], topic), topic, ".", '/'), copies}
	}
}

// RecordTopics is TopicsOf for a record.
func (t TopicRules) RecordTopics(scratch []byte, r *block.Record) Topics {
	var extra [][]byte
	if MayHaveCopies(r) {
		var p wire.PropertyView
		_ = wire.ScanProperties(r.Properties, &p) // validated at publish, as are the keys
		copies, _ := exchange.CopiesOf(p.Headers)
		extra = r.AppendHiddenKeys(copies.Keys)
	}
	return t.TopicsOf(scratch, r.RoutingKey, r.Envelope, extra)
}

// MayHaveCopies is false for nearly all records without keys in CC or BCC, and only for those.
func MayHaveCopies(r *block.Record) bool {
	const field = "\x02" + headerCC + string(rune(wire.KindArray))
	return (len(r.Envelope) == 0 || r.Envelope[0] != MQTTKind) && (len(r.HiddenKeys) > 0 || bytes.Contains(r.Properties, []byte(field)))
}

// KeyFilter returns a filter as RabbitMQ reads it: dots separate levels, and a level "*" is a
// wildcard. It returns "" if that makes no difference, or if the filter is longer than any key.
func (t TopicRules) KeyFilter(filter string) string {
	if len(filter) > block.MaxNameLen || !strings.ContainsAny(filter, ".*") {
		return ""
	}
	escaped := t.escape([]byte(filter), []byte(filter), ".", '/')
	levels := strings.Split(strings.ReplaceAll(string(escaped), ".", "/"), "/")
	for i, level := range levels {
		if level == "*" {
			levels[i] = "+"
		}
	}
	if read := strings.Join(levels, "/"); read != filter {
		return read
	}
	return ""
}

// Match reports whether a valid filter, with its KeyFilter, matches one of the topics.
func (t *Topics) Match(filter, keyFilter string) bool {
	if t.Published != nil && wiremqtt.Match(filter, t.Published) {
		return true
	}
	if keyFilter != "" {
		filter = keyFilter
	}
	for _, topic := range t.Copies {
		if wiremqtt.Match(filter, topic) {
			return true
		}
	}
	return t.Key != nil && wiremqtt.Match(filter, t.Key)
}
