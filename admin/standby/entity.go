package standby

import (
	"cmp"
	"fmt"
	"reflect"
	"strings"

	"github.com/brokerd/brokerd/cluster/meta"
)

func nameOf(q *meta.Queue) meta.Name { return meta.Name{VHost: q.VHost, Name: q.Name} }

// same reports whether two clusters agree on a definition. b may be nil.
func same(a, b meta.Entity) bool { return b != nil && reflect.DeepEqual(essence(a), essence(b)) }

// sameWithOwner also compares the owners of topology, which same leaves out: an exchange that is not
// the same is deleted and declared again.
func sameWithOwner(a, b meta.Entity) bool {
	return same(a, b) && meta.ManagedBy(a) == meta.ManagedBy(b)
}

// essence leaves out what each cluster decides for itself.
func essence(entity meta.Entity) any {
	switch e := entity.(type) {
	case *meta.VHost:
		v := *e
		v.ID, v.Policies = 0, cmp.Or(v.Policies, meta.PoliciesMerged)
		return v
	case *meta.Exchange:
		return []any{e.Type, e.Durable, e.AutoDelete, e.Internal, meta.ArgumentsDigest(e.Arguments, e.Former), e.Leader == "", e.Sequencer == ""}
	case *meta.Queue:
		return []any{meta.ArgumentsDigest(e.Arguments, e.Former), e.Paused}
	case *meta.Binding: // its name has all
		return nil
	}
	return entity
}

// commandsOf returns the commands that create and delete a definition, and its name for operators.
// Queues and exchanges need cluster.Draft.DeclareLike instead.
func commandsOf(entity meta.Entity) (put, remove meta.Command, title string) {
	in := func(kind, name, vhost string) string {
		return strings.TrimSuffix(fmt.Sprintf("%s '%s' in vhost '%s'", kind, name, vhost), " in vhost ''")
	}
	switch e := entity.(type) {
	case *meta.VHost:
		return meta.PutVHost{VHost: essence(e).(meta.VHost)}, meta.DeleteVHost{Name: e.Name}, in("vhost", e.Name, "")
	case *meta.User:
		return meta.PutUser{User: *e}, meta.DeleteUser{Name: e.Name}, in("user", e.Name, "")
	case *meta.Permission:
		return meta.SetPermission{Permission: *e}, meta.ClearPermission{User: e.User, VHost: e.VHost}, in("the permissions of", e.User, e.VHost)
	case *meta.TopicPermission:
		return meta.SetTopicPermission{TopicPermission: *e}, meta.ClearTopicPermission{User: e.User, VHost: e.VHost, Exchange: e.Exchange},
			in("a topic permission of", e.User, e.VHost)
	case *meta.Policy:
		return meta.PutPolicy{Policy: *e}, meta.DeletePolicy{VHost: e.VHost, Name: e.Name, Operator: e.Operator}, in("policy", e.Name, e.VHost)
	case *meta.Parameter:
		return meta.PutParameter{Parameter: *e}, meta.DeleteParameter{VHost: e.VHost, Component: e.Component, Name: e.Name},
			in(cmp.Or(e.Component, "parameter"), e.Name, e.VHost)
	case *meta.Exchange:
		return nil, meta.DeleteExchange{VHost: e.VHost, Name: e.Name}, in("exchange", e.Name, e.VHost)
	case *meta.Queue:
		return nil, meta.DeleteQueue{VHost: e.VHost, Name: e.Name, ID: e.ID}, in("queue", e.Name, e.VHost)
	case *meta.Binding:
		return meta.Bind{Binding: *e}, meta.Unbind{Binding: *e}, in(fmt.Sprintf("the binding '%s' from '%s' to", e.RoutingKey, e.Source), e.Destination, e.VHost)
	}
	return nil, nil, ""
}

func describe(e meta.Entity) string {
	_, _, title := commandsOf(e)
	return strings.ToValidUTF8(title, "?")
}

// vhostOf returns the vhost that a definition is or belongs to, or "".
func vhostOf(entity meta.Entity) string {
	switch e := entity.(type) {
	case *meta.VHost:
		return e.Name
	case *meta.Permission:
		return e.VHost
	case *meta.TopicPermission:
		return e.VHost
	case *meta.Policy:
		return e.VHost
	case *meta.Parameter:
		return e.VHost
	case *meta.Exchange:
		return e.VHost
	case *meta.Queue:
		return e.VHost
	case *meta.Binding:
		return e.VHost
	}
	return ""
}
