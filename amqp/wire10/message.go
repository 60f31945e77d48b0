package wire10

import (
	"errors"
	"slices"
)

// Descriptors of a message's sections, in the order that section 3.2 prescribes.
const (
	SectionHeader = 0x70 + iota
	SectionDeliveryAnnotations
	SectionAnnotations
	SectionProperties
	SectionApplicationProperties
	SectionData
	SectionSequence
	SectionValue
	SectionFooter
)

// Positions of the fields in the properties section.
const (
	MessageID = iota
	UserID
	To
	Subject
	ReplyTo
	CorrelationID
	ContentType
	ContentEncoding
	AbsoluteExpiryTime
	CreationTime
	GroupID
	GroupSequence
	ReplyToGroupID
	PropertyCount
)

// sections holds the symbolic descriptor and the type of each section; Null stands for any type.
var sections = [...]struct {
	name string
	kind Kind
}{
	{"amqp:header:list", List},
	{"amqp:delivery-annotations:map", Map},
	{"amqp:message-annotations:map", Map},
	{"amqp:properties:list", List},
	{"amqp:application-properties:map", Map},
	{"amqp:data:binary", Binary},
	{"amqp:amqp-sequence:list", List},
	{"amqp:amqp-value:*", Null},
	{"amqp:footer:map", Map},
}

var (
	errSection     = errors.New("AMQP 1.0 message contains a value that is not a section")
	errSectionType = errors.New("AMQP 1.0 message has a section of the wrong type")
	errRepeated    = errors.New("AMQP 1.0 message repeats a section")
	errBody        = errors.New("AMQP 1.0 message has more than one body")
)

// Message is a view of an encoded message. An absent section is null.
type Message struct {
	Header                Value // list: durable, priority, ttl, first-acquirer, delivery-count
	DeliveryAnnotations   Value // map
	Annotations           Value // map
	Properties            Value // list, from MessageID to ReplyToGroupID
	ApplicationProperties Value // map
	Footer                Value // map
	// Body is the encoded body sections, and BodyStart their position in the message.
	Body      []byte
	BodyStart int
	// BareStart is the position after the header and the annotations.
	BareStart int
	// Data is the content of the body if that is a single data section, and otherwise nil.
	Data []byte
	// Unordered is set if the sections are not in the prescribed order.
	Unordered bool
}

// ParseMessage validates b and stores its sections in m, which is unspecified after an error. It
// leaves two faults to the caller, because a stream stores such messages and its clients read them:
// a missing body, and sections out of order.
func ParseMessage(b []byte, m *Message) error { return parseMessage(b, m, false) }

// SplitMessage is ParseMessage for those who only pass the body on. It finds the end of each body
// section by its size, and does not look inside.
func SplitMessage(b []byte, m *Message) error { return parseMessage(b, m, true) }

func parseMessage(b []byte, m *Message, opaque bool) error {
	*m = Message{}
	var seen [len(sections)]bool
	for pos, previous := 0, uint64(0); ; {
		section, v, rest, err := parseSection(b[pos:], opaque)
		if err != nil {
			return err
		}
		end := len(b) - len(rest)
		switch field := m.field(section); {
		case field != nil && seen[section-SectionHeader]:
			return errRepeated
		case field != nil:
			*field, seen[section-SectionHeader] = v, true
		case m.Body == nil:
			m.Body, m.BodyStart = b[pos:end:end], pos
			if section == SectionData {
				m.Data = v.data
			}
		case section != previous || section == SectionValue:
			return errBody
		default:
			m.Body, m.Data = b[m.BodyStart:end:end], nil
		}
		if section <= SectionAnnotations {
			m.BareStart = end
		}
		m.Unordered = m.Unordered || section < previous
		if pos, previous = end, section; pos == len(b) {
			return nil
		}
	}
}

// SortSections returns a copy of a message that ParseMessage has accepted, with its sections in the
// prescribed order.
func SortSections(b []byte) []byte {
	var parts [len(sections)][]byte
	for len(b) > 0 {
		section, _, rest, err := parseSection(b, true)
		if err != nil {
			break
		}
		part, size := &parts[section-SectionHeader], len(b)-len(rest)
		if *part == nil {
			*part = b[:0]
		}
		*part = (*part)[:len(*part)+size] // the sections of a body are adjacent
		b = rest
	}
	return slices.Concat(parts[:]...)
}

// CutValue splits b after its first value, which it does not look into. If b begins with none, all
// of it is the first part.
func CutValue(b []byte) (value, rest []byte) {
	if len(b) == 0 {
		return b, nil
	}
	code, content, err := checkConstructor(b, 0)
	if err != nil {
		return b, nil
	}
	_, rest, ok := cutData(code, content)
	if !ok {
		return b, nil
	}
	return b[:len(b)-len(rest)], rest
}

// CutData splits off the data section at the start of b: head is what precedes its content. It
// returns false if b begins with anything else.
func CutData(b []byte) (head, data, rest []byte, ok bool) {
	if len(b) == 0 || b[0] != codeDescribed {
		return nil, nil, nil, false
	}
	section, v, rest, err := parseSection(b, true)
	if err != nil || section != SectionData {
		return nil, nil, nil, false
	}
	return b[:len(b)-len(rest)-len(v.data)], v.data, rest, true
}

// field returns where m keeps a section, or nil for a section of the body.
func (m *Message) field(section uint64) *Value {
	switch section {
	case SectionHeader:
		return &m.Header
	case SectionDeliveryAnnotations:
		return &m.DeliveryAnnotations
	case SectionAnnotations:
		return &m.Annotations
	case SectionProperties:
		return &m.Properties
	case SectionApplicationProperties:
		return &m.ApplicationProperties
	case SectionFooter:
		return &m.Footer
	}
	return nil
}

func parseSection(b []byte, opaque bool) (section uint64, v Value, rest []byte, err error) {
	code, content, err := checkConstructor(b, 0)
	if err != nil {
		return 0, v, nil, err
	}
	data, rest, ok := cutData(code, content)
	if !ok {
		return 0, v, nil, errTruncated
	}
	descriptor, v := Value{descriptors: b[:len(b)-len(content)-1], data: data, code: code}.Described()
	section = sectionOf(descriptor)
	if code >= codeList && (!opaque || section < SectionData || section > SectionValue) {
		if _, err := checkData(code, content, 0); err != nil {
			return 0, v, nil, err
		}
	}
	if section < SectionHeader || section > SectionFooter {
		return 0, v, nil, errSection
	}
	if want := sections[section-SectionHeader].kind; want != Null && v.Kind() != Null && v.Kind() != want {
		return 0, v, nil, errSectionType
	}
	return section, v, rest, nil
}

// sectionOf returns the number that a descriptor stands for, or 0.
func sectionOf(descriptor Value) uint64 {
	switch descriptor.Kind() {
	case Ulong:
		return descriptor.Uint()
	case Symbol:
		for i := range sections {
			if sections[i].name == string(descriptor.data) {
				return SectionHeader + uint64(i)
			}
		}
	}
	return 0
}

// OnlyData returns the content of a message that is one data section in the usual encoding. It is
// a shortcut past [ParseMessage] for the most common message in a stream.
func OnlyData(b []byte) (data []byte, ok bool) {
	if len(b) < 4 || b[0] != codeDescribed || b[1] != codeSmallUlong || b[2] != SectionData || kinds[b[3]] != Binary {
		return nil, false
	}
	data, rest, ok := cutData(b[3], b[4:])
	return data, ok && len(rest) == 0
}

// AppendData appends a data section, which by itself is a complete message.
func AppendData(b, data []byte) []byte { return append(AppendDataHead(b, len(data)), data...) }

// AppendDataHead appends what precedes the n bytes of a data section.
func AppendDataHead(b []byte, n int) []byte {
	return appendSize(AppendDescriptor(b, SectionData), codeBinary, n)
}
