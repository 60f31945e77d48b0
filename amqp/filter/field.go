package filter

import (
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire10"
)

// propertyNames holds the fields of the properties section, in their order.
var propertyNames = []string{"message-id", "user-id", "to", "subject", "reply-to", "correlation-id", "content-type",
	"content-encoding", "absolute-expiry-time", "creation-time", "group-id", "group-sequence", "reply-to-group-id"}

const defaultPriority = 4

var persistent, nonPersistent = textValue("PERSISTENT"), textValue("NON_PERSISTENT")

// jmsHeaders maps the headers that a selector may name to the fields that carry them.
var jmsHeaders = map[string]expression{
	"JMSMessageID":     property("message-id"),
	"JMSCorrelationID": property("correlation-id"),
	"JMSType":          property("subject"),
	"JMSTimestamp":     property("creation-time"),
	"JMSExpiration":    property("absolute-expiry-time"),
	"JMSXUserID":       property("user-id"),
	"JMSXGroupID":      property("group-id"),
	"JMSXGroupSeq":     property("group-sequence"),
	"JMSPriority":      priority,
	"JMSDeliveryMode": func(m *wire10.Message) value {
		if item(m.Header, 0).Bool() {
			return persistent
		}
		return nonPersistent
	},
}

func item(list wire10.Value, i int) wire10.Value {
	it := list.Items()
	for range i {
		it.Next()
	}
	return it.Next()
}

func priority(m *wire10.Message) value {
	if v := item(m.Header, 1); v.Kind() != wire10.Null {
		return valueOf(v)
	}
	return intValue(defaultPriority)
}

// property returns nil for an unknown name.
func property(name string) expression {
	i := slices.Index(propertyNames, strings.ReplaceAll(name, "_", "-"))
	if i < 0 {
		return nil
	}
	return func(m *wire10.Message) value { return valueOf(item(m.Properties, i)) }
}

func applicationProperty(name string) expression {
	return func(m *wire10.Message) value { return valueOf(m.ApplicationProperties.Lookup(name)) }
}

// fieldOf resolves an identifier. It returns nil for a field that cannot be filtered on.
func fieldOf(name string, jms bool) expression {
	section, field, qualified := strings.Cut(name, ".")
	switch {
	case jms && jmsHeaders[name] != nil:
		return jmsHeaders[name]
	case jms && slices.Contains([]string{"JMSXDeliveryCount", "JMSRedelivered", "JMSDestination", "JMSReplyTo", "JMSDeliveryTime"}, name):
		return nil
	case jms || !qualified:
		return applicationProperty(name)
	}
	switch strings.ReplaceAll(section, "-", "_") {
	case "a", "application_properties":
		return applicationProperty(field)
	case "p", "properties":
		return property(field)
	case "h", "header":
		if field == "priority" {
			return priority
		}
		return nil
	case "d", "delivery_annotations", "m", "message_annotations", "f", "footer":
		return nil
	}
	return applicationProperty(name)
}
