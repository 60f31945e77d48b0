package history

import (
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
)

const policyKey = "history"

// Asked returns how long p wants history to be kept, or 0.
func Asked(p *meta.Policy) time.Duration {
	var keys map[string]any
	_ = json.Unmarshal(p.Definition, &keys) // an unreadable policy has no effect
	text, _ := keys[policyKey].(string)
	return parseAge(text)
}

func parseAge(text string) time.Duration {
	ms, _ := policy.ParseAge(text)
	return time.Duration(min(ms, policy.MaxHistory.Milliseconds())) * time.Millisecond
}

// tenantOf names the share of a vhost, which a later one of the same name does not inherit.
func tenantOf(v meta.VHostIdentity) string { return fmt.Sprintf("%d %s", v.ID, v.Name) }

// tenants implements records.WriterOptions.Tenants.
func tenants(s *meta.State) (list []string) {
	for v := range s.VHosts() {
		list = append(list, tenantOf(v.Identity()))
	}
	return list
}

// object is a queue of some type, or an exchange if that is empty.
type object struct{ vhost, name, queueType string }

// maxCached bounds rules.cache, which would otherwise keep every temporary queue.
const maxCached = 1 << 16

// rules say how long the history of each object is kept. They are replaced when a policy changes.
type rules struct {
	policies map[string]*policy.Live // of the vhosts that have history
	tenants  map[string]string       // of the same, see tenantOf

	mu    sync.RWMutex
	cache map[object]time.Duration
}

// keep returns 0 for an object without history. r may be nil.
func (r *rules) keep(o object) time.Duration {
	if r == nil || r.policies[o.vhost] == nil {
		return 0
	}
	r.mu.RLock()
	keep, cached := r.cache[o]
	r.mu.RUnlock()
	if cached {
		return keep
	}
	var effective policy.Effective
	if set := r.policies[o.vhost].Set(); o.queueType == "" {
		effective = set.ForExchange(o.name, "")
	} else {
		effective = set.ForQueue(o.name, o.queueType)
	}
	value, _ := effective.Get(policyKey)
	keep = parseAge(value.Text)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.cache) == maxCached {
		clear(r.cache)
	}
	r.cache[o] = keep
	return keep
}
