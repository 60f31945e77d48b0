package upgrade

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
)

// largeTenants also names the vhosts that are only near a share, because their use varies.
func (f *finder) largeTenants() {
	for _, p := range f.Pools {
		vhosts := p.Large()
		slices.Sort(vhosts)
		for _, vhost := range vhosts {
			if vhost == meta.ParkingVHost {
				continue
			}
			when := "at once"
			if p.Fits(vhost, 0) {
				when = "once it has used up its share"
			}
			f.add(vhost, "vhost", vhost, fmt.Sprintf("its %s count for %d of %d MiB on this node; further ones wait or are refused %s",
				p.Holds, p.Held(vhost)>>20, p.Size()>>20, when))
		}
	}
}

func (f *finder) protectedUsers() {
	for u := range f.State.Users() {
		if slices.Contains(u.Tags, "protected") {
			f.add("", "user", u.Name, "can no longer be changed or deleted over HTTP")
		}
	}
}

func (f *finder) histories() {
	for p := range f.State.Policies() {
		if hasKey(p.Definition, "history") {
			f.add(p.VHost, "policy", p.Name, "a full history drops its records first if its vhost has the most")
		}
	}
}

func (f *finder) parked() {
	for q := range f.State.QueuesIn(meta.ParkingVHost) {
		args, _ := wire.ParseTable(q.Arguments) // unreadable arguments have no effect
		if v, _ := args.Get(meta.ParkedFor); v.Str != "" {
			f.add(q.VHost, "queue", q.Name, fmt.Sprintf("counts for the quota of vhost '%s', and is deleted with it", v.Str))
		}
	}
}

func (f *finder) quotas() {
	const text = "its quotas also hold back MQTT wills"
	for p := range f.State.Parameters() {
		switch {
		case !hasKey(p.Value, "max-publish-rate", "max-publish-bytes-rate", "max-stored-bytes"):
		case p.Component == "vhost-limits":
			f.add(p.VHost, "vhost", p.VHost, text)
		case p.Component == "user-limits":
			f.add("", "user", p.Name, text)
		}
	}
}

// hasKey reports whether value is a JSON object with one of the keys.
func hasKey(value []byte, keys ...string) bool {
	var object map[string]json.RawMessage
	_ = json.Unmarshal(value, &object) // any other value has no keys
	return slices.ContainsFunc(keys, func(key string) bool { return object[key] != nil })
}
