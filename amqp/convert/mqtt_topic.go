package convert

import (
	"bytes"
	"strings"
	"unicode/utf8"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

// appendPlainKey is TopicRules.AppendKey without Sparkplug.
func appendPlainKey[S wiremqtt.Text](b []byte, topic S) []byte {
	start := len(b)
	b = append(b, topic...)
	for i, c := range b[start:] {
		switch c {
		case '/':
			b[start+i] = '.'
		case '+':
			b[start+i] = '*'
		}
	}
	return b
}

// keyLen returns how many bytes of a topic fit a record's routing key, in whole characters.
func keyLen(topic []byte) int {
	n := min(len(topic), block.MaxNameLen)
	for n < len(topic) && n > 0 && !utf8.RuneStart(topic[n]) {
		n--
	}
	return n
}

// AppendLevelKey appends a key that has exactly one word for each level of a topic or filter. A dot
// in a level becomes '/', which no level contains. A level "*" becomes "+", which no topic has.
func AppendLevelKey[S wiremqtt.Text](b []byte, topic S) []byte {
	start := len(b)
	b = appendPlainKey(b, topic)
	for i := range len(topic) {
		if topic[i] == '.' {
			b[start+i] = '/'
		} else if topic[i] == '*' && (i == 0 || topic[i-1] == '/') && (i+1 == len(topic) || topic[i+1] == '/') {
			b[start+i] = '+'
		}
	}
	return b
}

// BindingKey returns a key for a topic exchange that matches the level key of every topic that the
// filter matches. It matches more if the filter is too long for a key, and ignores the rule for '$'.
func BindingKey(filter string) string {
	key := string(AppendLevelKey(nil, filter))
	if len(key) > block.MaxNameLen {
		key = key[:strings.LastIndexByte(key[:block.MaxNameLen-1], '.')+1] + "#"
	}
	return key
}

// PublishedTopic returns the topic in an MQTT envelope. It returns nil for any other envelope, and
// if the message has been given another routing key, for example as a dead letter.
func PublishedTopic(key, envelope []byte) []byte {
	topic, _ := splitMQTT(envelope)
	if len(key) != keyLen(topic) {
		return ifSparkplug(key, topic)
	}
	for i, c := range key {
		if c != topic[i] && (c != '.' || topic[i] != '/') {
			return ifSparkplug(key, topic)
		}
	}
	return topic
}

// ifSparkplug returns topic if it has this key under TopicRules.Sparkplug, and otherwise nil. Stored
// messages thus keep their topics when the rules change.
func ifSparkplug(key, topic []byte) []byte {
	if versionDot(topic, ".", '/') == 0 {
		return nil
	}
	var room [block.MaxNameLen + len(sparkplugDot)]byte
	if !bytes.Equal(key, TopicRules{Sparkplug: true}.appendRecordKey(room[:0], topic)) {
		return nil
	}
	return topic
}

// MQTTTopic returns the topic of any message. It may use the capacity of scratch.
func MQTTTopic(scratch, key, envelope []byte) []byte {
	if topic := PublishedTopic(key, envelope); topic != nil {
		return topic
	}
	return appendTopic(scratch[:0], key)
}

// appendTopic appends the topic for a routing key. What no topic may contain becomes '_', and so
// does the empty key, because clients disconnect when they receive an invalid topic.
func appendTopic(b, key []byte) []byte {
	if len(key) == 0 {
		return append(b, '_')
	}
	if !utf8.Valid(key) {
		key = bytes.ToValidUTF8(key, []byte("_"))
	}
	for _, c := range key {
		switch c {
		case '.':
			c = '/'
		case '+', '#', 0:
			c = '_'
		}
		b = append(b, c)
	}
	return b
}
