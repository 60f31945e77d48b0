package definitions

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
)

// fields reads the members of one item. Its methods report mistakes to p and return zero values.
type fields struct {
	p       *parser
	v       *value
	section Kind
	index   int
	prefix  string // path of v within the item, such as .value
	known   []string
	bad     bool
	owner   string // see owned
}

func (f *fields) path() string { return f.origin().path() + f.prefix }

func (f *fields) origin() origin { return origin{place{f.p.src, f.v.at}, f.section, f.index} }

// take returns a member and marks it as known.
func (f *fields) take(name string) *value {
	f.known = append(f.known, name)
	return f.v.get(name)
}

func (f *fields) reject(v *value, name, want string) {
	f.bad = true
	f.p.reject(v, f.path()+"."+name, want)
}

// refuse is reject for a value of the right kind.
func (f *fields) refuse(at *value, name, text string) {
	f.bad = true
	f.p.wrong.add(&Problem{Position: place{f.p.src, at.at}.position(), Field: f.path() + "." + name, Value: f.p.shown(at), Text: text})
}

func (f *fields) missing(name, want string) {
	f.bad = true
	f.p.wrong.add(&Problem{Position: place{f.p.src, f.v.at}.position(), Field: f.path() + "." + name, Text: "missing; want " + want})
}

// text returns a required string.
func (f *fields) text(name string) string {
	v := f.take(name)
	if v == nil {
		f.missing(name, "a string")
		return ""
	}
	return f.string(v, name)
}

// optional returns a string that may be missing or null.
func (f *fields) optional(name string) (s string, given bool) {
	v := f.take(name)
	if v == nil || v.kind == null {
		return "", false
	}
	return f.string(v, name), true
}

func (f *fields) string(v *value, name string) string {
	if v.kind != text {
		f.reject(v, name, "want a string")
		return ""
	}
	return v.text
}

func (f *fields) bool(v *value, name string) bool {
	if v.kind != boolean {
		f.reject(v, name, "want true or false")
		return false
	}
	return v.text == "true"
}

// flag returns a boolean, or otherwise if it is missing or null.
func (f *fields) flag(name string, otherwise bool) bool {
	v := f.take(name)
	if v == nil || v.kind == null {
		return otherwise
	}
	return f.bool(v, name)
}

// tags returns a list of strings, which older versions wrote as one string with commas.
func (f *fields) tags(v *value, name string) (tags []string) {
	switch {
	case v == nil || v.kind == null:
	case v.kind == text:
		for t := range strings.SplitSeq(v.text, ",") {
			if t = strings.TrimSpace(t); t != "" {
				tags = append(tags, t)
			}
		}
	case v.kind == array:
		for i := range v.items {
			tags = append(tags, f.string(&v.items[i], fmt.Sprintf("%s[%d]", name, i)))
		}
	default:
		f.reject(v, name, "want a list of strings")
	}
	return tags
}

func (f *fields) arguments() []byte { return f.table("arguments") }

// table returns an encoded field table; missing, null and [] are an empty one.
func (f *fields) table(name string) []byte {
	v := f.take(name)
	if v == nil || v.kind == null || v.kind == array && len(v.items) == 0 {
		return nil
	}
	if v.kind != object {
		f.reject(v, name, "want an object")
		return nil
	}
	t, wrong := tableOf(v)
	if wrong != nil {
		f.refuse(wrong.value, name+wrong.path, wrong.want)
		return nil
	}
	content := t.Encode()
	if len(content) > maxArguments && f.p.restores {
		narrow(wire.TableValue(t))
		return t.Encode()
	}
	if len(content) > maxArguments {
		f.refuse(v, name, fmt.Sprintf("%d bytes when encoded, want at most %d", len(content), maxArguments))
		return nil
	}
	return content
}

// raw returns a value that is stored as JSON.
func (f *fields) raw(v *value, name string) []byte {
	if v == nil {
		f.missing(name, "a value")
		return nil
	}
	content := appendValue(nil, v, false)
	if len(content) > maxRaw && !f.p.restores {
		f.refuse(v, name, fmt.Sprintf("%d bytes, want at most %d", len(content), maxRaw))
		return nil
	}
	return content
}

func (f *fields) vhost() (name string, given bool) {
	name, given = f.optional("vhost")
	if given && name == "" && !f.bad {
		f.refuse(f.v.get("vhost"), "vhost", "want the name of a vhost")
	}
	return name, given
}

// unknown reports members that were not read, and would be lost silently.
func (f *fields) unknown() {
	what := ""
	if f.prefix == ".metadata" {
		what = "metadata that has no meaning here"
	}
	for i := range f.v.members {
		if m := &f.v.members[i]; !slices.Contains(f.known, m.name) {
			f.p.unknownField(m, f.path()+".", cmp.Or(what, "no field of "+string(f.section)+" here"), f.known)
		}
	}
}
