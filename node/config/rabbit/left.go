package rabbit

import (
	"regexp"
	"strings"
	"sync"
)

const (
	noMeaning   = "has no meaning here"
	unguarded   = "guards something and cannot be honoured: remove it to start without that protection"
	notEnforced = "is refused, and the node runs without it: "
	unknownKey  = "is no key of RabbitMQ 4.3"
)

// guards matches unknown keys that seem to protect something, such as misspelt ones.
var guards = regexp.MustCompile(`(?i)ssl|tls|auth|anonymous|cert|crypt|credential|loopback|restrictions|trust_store|default_(user|pass|perm)`)

// sections returns a test for the given keys and those below them. Each key is a regular expression,
// in which a dot stands for itself. It is compiled on first use.
func sections(keys string) func(string) bool {
	pattern := sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^(` + strings.ReplaceAll(strings.Join(strings.Fields(keys), "|"), ".", `\.`) + `)(\.|$)`)
	})
	return func(key string) bool { return pattern().MatchString(key) }
}

// judge applies the verdict on key to e, and reports whether there is one.
func (t *translator) judge(e *entry, key string) bool {
	for _, v := range verdicts {
		if !v.covers(key) {
			continue
		}
		switch e.taken = true; {
		case v.unless != "" && e.value == v.unless:
		case v.kind == meaningless:
			t.note(e, noMeaning+": "+v.text)
		case v.kind == refused:
			t.refuse(e, v.text)
		default:
			t.fail(e, "cannot be honoured: %s", v.text)
		}
		return true
	}
	return false
}

// refuse reports a setting that matters, but with which earlier releases have started.
func (t *translator) refuse(e *entry, advice string) {
	t.Notes = append(t.Notes, Note{Name: e.key, Text: notEnforced + advice, Source: e.source, Severe: true})
}

// leftEntries accounts for every entry that was not taken.
func (t *translator) leftEntries() {
	for _, e := range sorted(t.entries) {
		switch {
		case e.taken || t.judge(e, e.key):
		case guards.MatchString(e.key):
			t.fail(e, unknownKey+", and may be meant to guard something: correct or remove it")
		default:
			t.Notes = append(t.Notes, Note{Name: e.key, Text: unknownKey + ", and is ignored", Source: e.source, Unknown: true})
		}
	}
}
