package preview

import (
	"context"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

// VHost is a virtual host as a change will leave it. One goroutine may use it.
type VHost struct {
	c         *comparison
	exchanges map[string]*meta.Exchange // that are created or altered, or nil if deleted
}

// After returns the vhost of a change. It asks no other node.
func (c Cluster) After(change *Change) *VHost {
	v := &VHost{c.compare(context.Background(), change), map[string]*meta.Exchange{}}
	for _, x := range v.c.andAltered(v.c.Creates).Exchanges {
		v.exchanges[x.Name] = x
	}
	for _, x := range v.c.Deletes.Exchanges {
		v.exchanges[x.Name] = nil
	}
	return v
}

// Policies returns its policies, with those that a new vhost gets by default.
func (v *VHost) Policies() *policy.Set { return v.c.after }

// Queue returns a queue with its final type, or nil.
func (v *VHost) Queue(name string) *meta.Queue {
	q := v.c.find(name)
	if q == nil || v.c.deleted[name] != nil {
		return nil
	}
	return v.c.typedByPolicy(v.c.converted(q))
}

// Exchange returns an exchange, or nil.
func (v *VHost) Exchange(name string) *meta.Exchange {
	if x, ok := v.exchanges[name]; ok {
		return x
	}
	return v.c.state.Exchange(v.c.VHost, name)
}
