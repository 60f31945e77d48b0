package changes

import (
	"bytes"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
)

// Kind is a class of changes. Each has its own room in each vhost, so that a flood pushes out only
// its like.
type Kind uint8

// The kinds, with the entities of their changes.
const (
	Unbound    Kind = iota // a deleted Binding
	Deleted                // a deleted Queue or Exchange, with only its name
	Altered                // a Queue or Exchange, with only its name and arguments
	Policies               // a Policy
	Rights                 // a Permission or TopicPermission
	Logins                 // a User, with only its name, who was deleted or has a new password; in no vhost
	Parameters             // a Parameter, without its value
)

const (
	maxAge = 24 * time.Hour
	// A list holds up to perList changes. Beyond inAll, the longest list loses its oldest.
	perList, inAll = 64, 4096
	// maxText is the size in bytes beyond which a policy, a permission or arguments are not
	// remembered.
	maxText = 2 << 10
)

// Change is a change of one entity. Its Actor is not set.
type Change struct {
	meta.Change
	Time time.Time // when this node applied it
	// Abridged says that a binding had arguments which were too large to keep.
	Abridged bool
}

// listKey identifies the list of one kind of change in one vhost.
type listKey struct {
	vhost string
	kind  Kind
}

// Log holds the changes. The zero value is empty.
type Log struct {
	mu    sync.Mutex
	lists map[listKey][]Change // oldest first
	total int
}

// Follow takes the changes that one command has made to the state before.
func (l *Log) Follow(before *meta.State, list []meta.Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range list {
		if at, kept, ok := essence(before, c); ok {
			l.add(at, Change{Change: kept, Time: time.Now(), Abridged: at.kind == Unbound && textSize(c.Before) > maxText})
		}
	}
	for _, c := range list {
		if v, ok := c.Before.(*meta.VHost); ok && c.Deleted() { // its name may pass to another tenant
			for kind := range Parameters + 1 {
				at := listKey{v.Name, kind}
				l.drop(at, len(l.lists[at]))
			}
		}
	}
}

// Reset forgets everything. A node that gets a snapshot cannot tell which vhosts are still the same.
func (l *Log) Reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lists, l.total = nil, 0
}

// Recent returns the changes of the last day, latest first.
func (l *Log) Recent(vhost string, kind Kind) (list []Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range slices.Backward(l.lists[listKey{vhost, kind}]) {
		if time.Since(c.Time) < maxAge {
			list = append(list, c)
		}
	}
	return list
}

func (l *Log) add(at listKey, c Change) {
	switch {
	case l.lists == nil:
		l.lists = map[listKey][]Change{}
	case len(l.lists[at]) == perList:
		l.drop(at, 1)
	case l.total == inAll:
		l.drop(l.longest(), 1)
	}
	l.lists[at] = append(l.lists[at], c)
	l.total++
}

// longest returns the longest list, and of several the one with the oldest change.
func (l *Log) longest() (found listKey) {
	var most []Change
	for at, list := range l.lists {
		if len(list) > len(most) || (len(list) == len(most) && list[0].Time.Before(most[0].Time)) {
			found, most = at, list
		}
	}
	return found
}

// drop forgets the n oldest changes of a list.
func (l *Log) drop(at listKey, n int) {
	l.total -= n
	if n == len(l.lists[at]) {
		delete(l.lists, at)
	} else {
		l.lists[at] = slices.Delete(l.lists[at], 0, n)
	}
}

// essence returns what is worth keeping of c, without secrets and of a bounded size.
func essence(before *meta.State, c meta.Change) (_ listKey, kept meta.Change, ok bool) {
	c.Actor = ""
	switch e := c.Entity().(type) {
	case *meta.Binding:
		if c.Deleted() && (e.DestinationKind == meta.ToExchange || shared(before.Queue(e.VHost, e.Destination))) {
			small := *e
			if textSize(e) > maxText {
				small.Arguments = nil
			}
			return listKey{e.VHost, Unbound}, as(c, &small), true
		}
	case *meta.Queue:
		if c.Deleted() && shared(e) {
			return listKey{e.VHost, Deleted}, as(c, &meta.Queue{Name: e.Name}), true
		}
		if was, _ := c.Before.(*meta.Queue); c.Alters() {
			c.Before, c.After = &meta.Queue{Name: e.Name, Arguments: was.Arguments}, &meta.Queue{Name: e.Name, Arguments: e.Arguments}
			return listKey{e.VHost, Altered}, c, fits(c)
		}
	case *meta.Exchange:
		if c.Deleted() {
			return listKey{e.VHost, Deleted}, as(c, &meta.Exchange{Name: e.Name}), true
		}
		if was, _ := c.Before.(*meta.Exchange); c.Alters() {
			c.Before, c.After = &meta.Exchange{Name: e.Name, Arguments: was.Arguments}, &meta.Exchange{Name: e.Name, Arguments: e.Arguments}
			return listKey{e.VHost, Altered}, c, fits(c)
		}
	case *meta.Policy:
		return listKey{e.VHost, Policies}, c, fits(c)
	case *meta.Permission:
		return listKey{e.VHost, Rights}, c, !c.Created() && fits(c)
	case *meta.TopicPermission: // without one, all is allowed
		return listKey{e.VHost, Rights}, c, !c.Deleted() && fits(c)
	case *meta.User:
		old, existed := c.Before.(*meta.User)
		if c.Deleted() || (existed && !bytes.Equal(old.PasswordHash, e.PasswordHash)) {
			return listKey{"", Logins}, as(c, &meta.User{Name: e.Name}), true
		}
	case *meta.Parameter:
		if old, existed := c.Before.(*meta.Parameter); !existed || c.Deleted() || !bytes.Equal(old.Value, e.Value) {
			return listKey{e.VHost, Parameters}, as(c, &meta.Parameter{Component: e.Component, Name: e.Name}), !e.Hidden()
		}
	}
	return listKey{}, c, false
}

// shared reports whether more than one client may rely on q, which may be nil.
func shared(q *meta.Queue) bool {
	return q != nil && !q.Exclusive && !q.Hidden() && q.Role() == meta.RoleOrdinary
}

// as returns c with e in place of its entities.
func as(c meta.Change, e meta.Entity) meta.Change {
	if c.Before != nil {
		c.Before = e
	}
	if c.After != nil {
		c.After = e
	}
	return c
}

// fits reports whether a policy, a permission or arguments have really changed, and are small enough.
func fits(c meta.Change) bool {
	return max(textSize(c.Before), textSize(c.After)) <= maxText && !reflect.DeepEqual(c.Before, c.After)
}

func textSize(e meta.Entity) int {
	switch e := e.(type) {
	case *meta.Binding:
		return len(e.Arguments)
	case *meta.Queue:
		return len(e.Arguments)
	case *meta.Exchange:
		return len(e.Arguments)
	case *meta.Policy:
		return len(e.Name) + len(e.Pattern) + len(e.Definition)
	case *meta.Permission:
		return len(e.Configure) + len(e.Write) + len(e.Read)
	case *meta.TopicPermission:
		return len(e.Write) + len(e.Read)
	}
	return 0
}
