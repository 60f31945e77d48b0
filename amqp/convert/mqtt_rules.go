package convert

import "slices"

// TopicRules are a node's choices for how MQTT topics and routing keys correspond.
type TopicRules struct {
	// ByKey makes filters match the routing keys of messages from MQTT, too.
	ByKey bool
	// Sparkplug keeps a first level such as "spBv1.0" in one word of the key, "spBv1___0".
	Sparkplug bool
	// LikeRabbitMQ gives subscribers the KeyTopic where their filters allow it, leaves a value
	// of AMQP 1.0 encoded, writes floats with 20 decimals, and adds a timestamp to a message that expires.
	LikeRabbitMQ bool
}

const sparkplugDot = "___"

// MaxWholeTopic is the length in bytes up to which a topic fits a routing key under any rules.
const MaxWholeTopic = maxShortLen - len(sparkplugDot) + 1

// versionDot returns the index of dot if s begins with "spAv" or "spBv", two numbers with dot between
// them, and end. Otherwise it returns 0.
func versionDot(s []byte, dot string, end byte) int {
	const prefix = len("spBv")
	if len(s) < prefix || string(s[:prefix]) != "spBv" && string(s[:prefix]) != "spAv" {
		return 0
	}
	skipDigits := func(i int) int {
		for i < len(s) && '0' <= s[i] && s[i] <= '9' {
			i++
		}
		return i
	}
	at := skipDigits(prefix)
	minor := at + len(dot)
	if last := skipDigits(minor); at == prefix || last == minor || last == len(s) || s[last] != end || string(s[at:minor]) != dot {
		return 0
	}
	return at
}

// escape applies Sparkplug to b, which ends in a byte-for-byte translation of s. dot and end are as
// for versionDot.
func (t TopicRules) escape(b, s []byte, dot string, end byte) []byte {
	if !t.Sparkplug {
		return b
	}
	at := versionDot(s, dot, end)
	if at == 0 {
		return b
	}
	at += len(b) - len(s)
	b = append(b, sparkplugDot[1:]...)
	copy(b[at+len(sparkplugDot):], b[at+1:])
	copy(b[at:], sparkplugDot)
	return b
}

// AppendKey appends RabbitMQ's key for an MQTT topic or filter, at any length.
func (t TopicRules) AppendKey(b, topic []byte) []byte {
	return t.escape(appendPlainKey(b, topic), topic, ".", '/')
}

// KeyOfBinding returns RabbitMQ's key for the filter that has this BindingKey.
func (t TopicRules) KeyOfBinding(key string) string {
	return string(t.escape(appendPlainKey(nil, key), []byte(key), "/", '.'))
}

// appendRecordKey is AppendKey cut to the length of a record's routing key.
func (t TopicRules) appendRecordKey(b, topic []byte) []byte {
	start := len(b)
	b = t.AppendKey(b, topic[:keyLen(topic)])
	return b[:start+keyLen(b[start:])]
}

// KeyTopic returns a published topic as RabbitMQ delivers it, which keeps only the routing key.
func (t TopicRules) KeyTopic(topic []byte) []byte {
	var key [maxShortLen]byte
	return t.appendClientTopic(nil, t.AppendKey(key[:0], topic))
}

// appendClientTopic appends the topic under which clients get a routing key.
func (t TopicRules) appendClientTopic(b, key []byte) []byte {
	start := len(b)
	if b = appendTopic(b, key); !t.Sparkplug {
		return b
	}
	if at := start + versionDot(key, sparkplugDot, '.'); at > start {
		b[at] = '.'
		return slices.Delete(b, at+1, at+len(sparkplugDot))
	}
	return b
}
