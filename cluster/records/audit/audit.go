// Package audit keeps the trail of who changed what, and who was refused.
//
// Each [Kind] of entry has a size limit of its own, and each user a share of that, so that a flood
// pushes out only its like. A [Trail] is safe for concurrent use. Adding to it never waits for
// another node, and only briefly for the disk.
package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/cluster/records"
	"github.com/brokerd/brokerd/internal/redact"
)

// Kind is a class of entries.
type Kind string

// The kinds.
const (
	Purge   Kind = "purge"   // messages were removed, moved or edited
	Delete  Kind = "delete"  // a queue, exchange, user or the like was deleted
	Change  Kind = "change"  // any other change by an operator
	Refusal Kind = "refusal" // of a login, a permission or an admin request
	Declare Kind = "declare" // a declaration, bind or unbind
	Message Kind = "message" // an operator's publish or get, or a purge of nothing durable
	Session Kind = "session" // MQTT changed the queue of a session or of a shared subscription
	Expiry  Kind = "expiry"  // the broker deleted an unused queue
)

// Kinds lists all kinds. Those from Declare on are routine.
var Kinds = []Kind{Purge, Delete, Change, Refusal, Declare, Message, Session, Expiry}

// Entry is one action. It is stored as a line of JSON.
type Entry struct {
	Time                    time.Time // set by Add
	Kind                    Kind      `json:"-"`
	Node                    string    `json:"-"` // set by Find
	Action                  string
	VHost, Object           string `json:",omitempty"`
	Source                  string `json:",omitempty"` // the exchange of a binding, whose Object is its destination
	User, Address, Protocol string `json:",omitempty"`
	Detail, Error           string `json:",omitempty"`
	Removed                 *Count `json:",omitempty"` // nil unless the action is one that removes or restores messages
	// Idle marks a request without an effect, which must not push out even its own user's changes.
	Idle bool `json:"-"`
}

// login is the Action of a refused login.
const login = "Login"

// tenant returns for whose share e counts.
func (e *Entry) tenant() string {
	switch {
	case e.Action == login: // a stranger can claim any name
		return ""
	case e.User == "":
		return "vhost " + e.VHost
	case e.Idle && e.Kind != Refusal:
		return "idle " + e.User
	}
	return "user " + e.User
}

// weighty reports whether a client has done something that is not routine.
func (e *Entry) weighty() bool {
	return e.Address != "" && (e.Kind == Purge || e.Kind == Delete || e.Kind == Change)
}

// destructive reports whether a client has removed messages or a binding, even as a routine.
func (e *Entry) destructive() bool {
	unbound := e.Kind == Declare && e.Action == "DeleteBinding"
	return e.Address != "" && (unbound || (e.Removed != nil && e.Removed.Messages > 0))
}

// Trail is a node's access to the audit trail.
type Trail struct {
	records.Writers // in the order of Kinds; none if the trail is off
}

// New returns a Trail that keeps up to maxBytes of each kind for maxAge, or nothing if that is 0.
func New(s *records.Store, maxAge time.Duration, maxBytes int64) *Trail {
	t := new(Trail)
	if maxAge == 0 {
		return t
	}
	for i, k := range Kinds {
		o := records.WriterOptions{Stream: records.Stream{Name: "audit." + string(k), MaxAge: maxAge, MaxBytes: maxBytes},
			Pause: 50 * time.Millisecond, Buffer: 2 << 20, Patient: true}
		if i >= slices.Index(Kinds, Declare) {
			o.Pause = 500 * time.Millisecond
		}
		t.Writers = append(t.Writers, s.NewWriter(o))
	}
	return t
}

// maxText bounds each text of an entry in bytes. Strangers choose some of them.
const maxText = 1024

// Add records an action that has just ended. t may be nil.
func (t *Trail) Add(e Entry) { t.AddWithoutWait(e).Wait() }

// AddWithoutWait is Add for the many parts of one action, which must not each wait for the disk.
func (t *Trail) AddWithoutWait(e Entry) records.Written {
	if t == nil || t.Writers == nil {
		return nil
	}
	e.Error = redact.Passwords(e.Error)
	for _, s := range []*string{&e.VHost, &e.Object, &e.Source, &e.User, &e.Detail, &e.Error} {
		*s = (*s)[:min(len(*s), maxText)]
	}
	e.Time = time.Now()
	line, _ := json.Marshal(e) // no field can fail
	line = append(line, '\n')
	w := t.Writers[slices.Index(Kinds, e.Kind)]
	if e.weighty() {
		w.Insist() // it should outlive this node's disk
	}
	if !e.Idle && (e.weighty() || e.destructive()) {
		return w.AddLasting(e.tenant(), e.Time, line)
	}
	w.Add(e.tenant(), e.Time, func(b *records.Batch) { b.Entries = append(b.Entries, line...) })
	return nil
}

// Refused records a refused login. t may be nil.
func (t *Trail) Refused(user, address, protocol string, cause error) {
	t.Add(Entry{Kind: Refusal, Action: login, User: user, Address: address, Protocol: protocol, Error: cause.Error()})
}

// Query selects the entries that match all fields that are set.
type Query struct {
	Kind         Kind
	VHost, User  string
	Object       string // a part of it, or of the Source
	Since, Until time.Time
	Limit        int // must be positive
}

func (q *Query) matches(e *Entry) bool {
	named := strings.Contains(e.Object, q.Object) || strings.Contains(e.Source, q.Object)
	return (q.VHost == "" || e.VHost == q.VHost) && (q.User == "" || e.User == q.User) && named &&
		!e.Time.Before(q.Since) && (q.Until.IsZero() || e.Time.Before(q.Until))
}

// Result holds the latest entries that match a Query, oldest first.
type Result struct {
	Entries   []Entry
	Gaps      map[Kind][]records.Gap
	Truncated bool
}

// keep drops all but the latest n entries.
func (r *Result) keep(n int) {
	slices.SortStableFunc(r.Entries, func(a, b Entry) int { return a.Time.Compare(b.Time) })
	if extra := len(r.Entries) - n; extra > 0 {
		r.Entries, r.Truncated = slices.Delete(r.Entries, 0, extra), true
	}
}

// Find searches what all nodes have stored.
func (t *Trail) Find(ctx context.Context, q Query) (Result, error) {
	r := Result{Gaps: map[Kind][]records.Gap{}}
	for i, w := range t.Writers {
		kind := Kinds[i]
		if q.Kind != "" && q.Kind != kind {
			continue
		}
		gaps, err := w.Scan(ctx, "", q.Since.Add(-records.ClockSkew), func(node string, entries []byte) {
			for line := range bytes.Lines(entries) {
				if e := (Entry{Kind: kind, Node: node}); json.Unmarshal(line, &e) == nil && q.matches(&e) {
					r.Entries = append(r.Entries, e)
				}
			}
			if len(r.Entries) > 2*q.Limit {
				r.keep(q.Limit)
			}
		})
		if err != nil {
			return r, err
		}
		// Entries are stored within a moment, so a node that has left is not worth months of warnings.
		r.Gaps[kind] = slices.DeleteFunc(gaps, func(g records.Gap) bool { return g.Cause == records.Removal })
	}
	r.keep(q.Limit)
	return r, nil
}
