package policy

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/pcre"
)

// ErrInvalid matches every error of [Validate].
var ErrInvalid = errors.New("invalid policy")

// Error describes an invalid policy.
type Error struct {
	VHost, Policy string
	Operator      bool
	Field         string // name, pattern, apply-to, definition, or a key of the definition
	Got, Want     string // descriptions for the operator
}

// Error returns one line for the operator.
func (e *Error) Error() string {
	return fmt.Sprintf("%s '%s' in vhost '%s': %s: got %s, want %s", kindName(e.Operator), e.Policy, e.VHost, e.Field, e.Got, e.Want)
}

// Is reports whether target is [ErrInvalid].
func (e *Error) Is(target error) bool { return target == ErrInvalid }

func kindName(operator bool) string {
	if operator {
		return "operator policy"
	}
	return "policy"
}

// Validate checks a policy's name, pattern, apply-to and definition (docs/behaviour.md 14.5 and
// 5.12). The [*Error] names the first problem, or all unknown keys. Keys that do not fit apply-to
// are allowed and have no effect.
func Validate(p *meta.Policy) error {
	if err := cmp.Or(checkLen(p, "pattern", len(p.Pattern), maxPattern),
		checkLen(p, "definition", len(p.Definition), wire.MaxTableLen)); err != nil {
		return err
	}
	return ValidateStored(p)
}

// ValidateStored is Validate without the limits on size, which a stored policy may predate.
func ValidateStored(p *meta.Policy) error {
	if _, problems := compile(p); len(problems) > 0 {
		return problems[0]
	}
	if err := pcre.Check(p.Pattern); err != nil {
		return &Error{VHost: p.VHost, Policy: p.Name, Operator: p.Operator, Field: "pattern", Got: "'" + shorten([]byte(p.Pattern)) + "'",
			Want: fmt.Sprintf("another regular expression (%v)", err)}
	}
	return nil
}

// maxPattern bounds the pattern of a new policy in bytes. It may list the names of many queues.
const maxPattern = 64 << 10

func checkLen(p *meta.Policy, field string, n, most int) error {
	if n <= most {
		return nil
	}
	return &Error{VHost: p.VHost, Policy: p.Name, Operator: p.Operator, Field: field,
		Got: fmt.Sprintf("%d bytes", n), Want: fmt.Sprintf("at most %d", most)}
}

// setting is a key of a definition.
type setting struct {
	key   int // index in keys
	value value
}

// parseDefinition returns the valid settings of a definition, sorted by key, and the problems with
// the rest.
func parseDefinition(p *meta.Policy) (settings []setting, problems []error) {
	wrong := func(field, got, want string) {
		problems = append(problems, &Error{VHost: p.VHost, Policy: p.Name, Operator: p.Operator, Field: field, Got: got, Want: want})
	}
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(p.Definition, &fields); err != nil {
		wrong("definition", shorten(p.Definition), "a JSON object")
		return nil, problems
	}
	if len(fields) == 0 {
		wrong("definition", "no key", "at least one of "+keyNames(p.Operator))
		return nil, problems
	}
	var unknown []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		i := keyOf(name)
		if i < 0 || p.Operator && !keys[i].operator() {
			unknown = append(unknown, shorten([]byte(name)))
			continue
		}
		d := &keys[i].domain
		if v, ok := d.parse(fields[name]); ok {
			settings = append(settings, setting{i, v})
		} else {
			wrong(name, shorten(fields[name]), d.want)
		}
	}
	if unknown != nil && !slices.ContainsFunc(unknown, func(name string) bool { return !IsMirroring(name) }) {
		wrong("definition", strings.Join(unknown, ", "), "no such keys: queues have no mirrors, as in RabbitMQ 4")
	} else if unknown != nil {
		// Report this first: a mistyped key is the most likely mistake.
		problems = slices.Insert(problems, 0, error(&Error{VHost: p.VHost, Policy: p.Name, Operator: p.Operator, Field: "definition",
			Got: "unrecognised " + strings.Join(unknown, ", "), Want: "only keys of " + keyNames(p.Operator)}))
	}
	upstreams := 0
	for _, s := range settings {
		if strings.HasPrefix(keys[s.key].name, "federation-upstream") {
			upstreams++
		}
	}
	if upstreams > 1 {
		wrong("definition", "several", "only one of federation-upstream, federation-upstream-pattern and federation-upstream-set")
		settings = slices.DeleteFunc(settings, func(s setting) bool { return strings.HasPrefix(keys[s.key].name, "federation-upstream") })
	}
	return settings, problems
}

// IdleKeys returns the keys of p that are not implemented. It omits keys such as queue-mode, which
// ask for behaviour that every queue has here.
func IdleKeys(p *meta.Policy) (names []string) {
	settings, _ := parseDefinition(p)
	for _, s := range settings {
		k := &keys[s.key]
		if k.traits&missing != 0 {
			names = append(names, k.name)
		}
	}
	return names
}

// Accepts reports whether a policy or an operator policy may have a key with this value.
func Accepts(key string, value json.RawMessage, operator bool) bool {
	i := keyOf(key)
	if i < 0 || (operator && !keys[i].operator()) {
		return false
	}
	_, ok := keys[i].domain.parse(value)
	return ok
}

// IsMirroring reports whether key configures RabbitMQ 3's mirrored queues.
func IsMirroring(key string) bool { return strings.HasPrefix(key, "ha-") }

// parse decodes a JSON value.
func (d *domain) parse(raw json.RawMessage) (v value, ok bool) {
	if d.text {
		var s *string
		if json.Unmarshal(raw, &s) != nil || s == nil {
			return v, false
		}
		v.text = *s
	} else {
		n, err := strconv.ParseInt(string(raw), 10, 64)
		if err != nil { // 1e3 and 1000.0 are integers, too
			f, err := strconv.ParseFloat(string(raw), 64)
			whole, ok := wire.Double(f).Whole()
			if err != nil || !ok {
				return v, false
			}
			n = whole
		}
		v.number = n
	}
	return v, d.check(v)
}

// keyNames lists the keys that a policy may have.
func keyNames(operator bool) string {
	var names []string
	for i := range keys {
		if !operator || keys[i].operator() {
			names = append(names, keys[i].name)
		}
	}
	return strings.Join(names, ", ")
}

// shorten returns what stands in a policy, fit for an error text.
func shorten(raw []byte) string {
	const most = 80
	if len(raw) > most {
		return strings.ToValidUTF8(string(raw[:most]), "") + "..."
	}
	if len(raw) == 0 {
		return "nothing"
	}
	return strings.ToValidUTF8(string(raw), "\uFFFD")
}
