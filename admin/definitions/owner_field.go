package definitions

import (
	"reflect"

	"github.com/brokerd/brokerd/cluster"
)

// ownerField names the owner of an object; see meta.ManagedBy. It stands beside the object's other
// fields, where RabbitMQ ignores it.
const ownerField = "brokerd_owner"

// managedBy returns the field ManagedBy of an item, or nil if it defines no object.
func managedBy(i item) *string {
	switch i := i.(type) {
	case *vhost:
		return &i.ManagedBy
	case *user:
		return &i.ManagedBy
	case *permission:
		return &i.ManagedBy
	case *topicPermission:
		return &i.ManagedBy
	case *parameter:
		return &i.ManagedBy
	case *policy:
		return &i.ManagedBy
	case *exchange:
		return &i.ManagedBy
	case *queue:
		return &i.ManagedBy
	case *binding:
		return &i.ManagedBy
	}
	return nil
}

// owned returns a parser of items that first reads their owner.
func owned(parse func(*parser, *fields)) func(*parser, *fields) {
	return func(p *parser, f *fields) {
		f.owner, _ = f.optional(ownerField)
		if f.owner != "" {
			if err := cluster.CheckOwner(f.owner); err != nil {
				f.refuse(f.v.get(ownerField), ownerField, err.Error())
			}
		}
		parse(p, f)
	}
}

// appendOwned is i.appendJSON with the owner of i, if it has one.
func appendOwned(b []byte, i item, withVHost bool) []byte {
	b = i.appendJSON(b, withVHost)
	owner := *managedBy(i)
	if owner == "" {
		return b
	}
	w := &objectWriter{b: b[:len(b)-1], comma: true} // reopens the object
	w.text(ownerField, owner)
	return w.end()
}

// withoutOwner returns i, or a copy of it that has no owner.
func withoutOwner(i item) item {
	if *managedBy(i) == "" {
		return i
	}
	clone := reflect.New(reflect.TypeOf(i).Elem())
	clone.Elem().Set(reflect.ValueOf(i).Elem())
	i = clone.Interface().(item)
	*managedBy(i) = ""
	return i
}
