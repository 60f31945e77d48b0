package support

import (
	"encoding/json"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/brokerd/brokerd/internal/redact"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Users can put anything into arguments, parameters and client properties, so text in those is kept
// only under names that the broker gives a meaning. The broker's own text is searched for secrets.

const mask = "xxxxx"

var (
	// harmless matches the names of members whose text is kept.
	harmless = regexp.MustCompile(`^(x-|src-|dest-)?(` +
		`vhost|name|node|component|type|ref|to_queue|source|destination|routing_key|pattern|` +
		`product|version|platform|connection_name|client_id|` +
		`(queue|delayed|delayed-retry)-type|queue-(mode|leader-locator|master-locator)|overflow|dispatch|group-by|max-age|history|` +
		`dead-letter-(exchange|routing-key|strategy)|alternate-exchange|deduplication-header|hash-(header|property)|match|mqtt-filter|` +
		`stream-offset|ha-mode|federation-upstream(-set)?|upstream|uri|protocol|queue|exchange(-key)?|address|ack-mode|delete-after)$`)
	// secretName matches the names whose values are removed whatever their type.
	secretName = regexp.MustCompile(`(?i)(pass(word|wd|phrase|code)?|pwd|\bpin|secret|token|credentials?|authorization|cookie|api.?key|body|payload)$`)

	userInfo = regexp.MustCompile(`(://)[^\s"]*@`)
	query    = regexp.MustCompile(`(://[^\s"?]*\?)[^\s"]*`)
	token    = regexp.MustCompile(`\beyJ[\w-]+\.[\w.-]*|\b(Bearer|Basic) [\w.~+/=-]{8,}`)
	// quoted matches the input that an error quotes. A long value may be cut off inside it.
	quoted = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?`)
)

// scrubText masks access tokens, and the credentials and queries of URIs.
func scrubText(s string) string {
	if !strings.ContainsAny(s, ":.= ") {
		return s
	}
	s = userInfo.ReplaceAllString(redact.Passwords(s), "${1}"+mask+"@")
	return token.ReplaceAllString(query.ReplaceAllString(s, "${1}"+mask), mask)
}

// scrubbed returns a copy of m without secrets.
func scrubbed[M proto.Message](m M) M {
	m = proto.CloneOf(m)
	scrub(m.ProtoReflect(), "")
	return m
}

// scrub changes m, which lies under key in the nearest map.
func scrub(m protoreflect.Message, key string) {
	switch m := m.Interface().(type) {
	case *adminv1.Value:
		if secretName.MatchString(key) || m.GetStringValue() != "" && !harmless.MatchString(key) {
			m.Kind = &adminv1.Value_StringValue{StringValue: mask}
		}
	case *adminv1.Parameter:
		m.Value = scrubJSON(m.Value)
	case *adminv1.Policy:
		m.Definition = scrubJSON(m.Definition)
	case *adminv1.Setting:
		m.Help = ""
	case *adminv1.WatchLogsResponse:
		for _, a := range m.Attributes {
			a.Value = scrubAttribute(m.Message, a)
		}
	}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.Kind() == protoreflect.BytesKind:
			m.Clear(f)
		case f.IsMap():
			v.Map().Range(func(k protoreflect.MapKey, item protoreflect.Value) bool {
				if f.MapValue().Kind() == protoreflect.StringKind && !harmless.MatchString(k.String()) {
					item = protoreflect.ValueOfString(mask)
				}
				v.Map().Set(k, scrubValue(item, k.String()))
				return true
			})
		case f.IsList():
			for i := range v.List().Len() {
				v.List().Set(i, scrubValue(v.List().Get(i), key))
			}
		default:
			m.Set(f, scrubValue(v, key))
		}
		return true
	})
}

func scrubValue(v protoreflect.Value, key string) protoreflect.Value {
	switch x := v.Interface().(type) {
	case string:
		return protoreflect.ValueOfString(scrubText(x))
	case protoreflect.Message:
		scrub(x, key)
	}
	return v
}

// scrubAttribute returns the value of an attribute in a log line with the given message.
func scrubAttribute(message string, a *adminv1.LogAttribute) string {
	switch {
	case a.Key == "request":
		return scrubJSON(a.Value)
	case secretName.MatchString(a.Key):
		return mask
	case a.Key == "error" && strings.HasPrefix(message, "admin change"): // it may repeat any part of the request
		cause, _, _ := strings.Cut(a.Value, ":")
		return quoted.ReplaceAllString(cause, mask)
	}
	return quoted.ReplaceAllString(scrubText(a.Value), mask)
}

// scrubJSON masks all of a text that is not JSON.
func scrubJSON(text string) string {
	var v any
	d := json.NewDecoder(strings.NewReader(text))
	if d.UseNumber(); d.Decode(&v) != nil {
		return mask
	}
	out, _ := json.Marshal(scrubMember("", v)) // it was just decoded
	return string(out)
}

func scrubMember(key string, v any) any {
	if secretName.MatchString(key) {
		return mask
	}
	switch v := v.(type) {
	case string:
		if !harmless.MatchString(key) || strings.HasSuffix(key, "uri") && !strings.Contains(v, "://") {
			return mask
		}
	case []any:
		for i := range v {
			v[i] = scrubMember(key, v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = scrubMember(name, v[name])
		}
	}
	return v
}
