package upgrade

import (
	"fmt"
	"maps"
	"slices"

	"github.com/brokerd/brokerd/cluster/cost"
	"github.com/brokerd/brokerd/cluster/meta"
)

func (f *finder) costlyObjects() {
	const stays = "stays, but could not be created again: %v"
	check := func(vhost, name string, e meta.Entity) {
		for _, x := range cost.Excesses(e) {
			f.add(vhost, x.Entity, name, fmt.Sprintf(stays, x.Why))
		}
	}
	for p := range f.State.Policies() {
		check(p.VHost, p.Name, p)
	}
	for p := range f.State.Permissions() {
		check(p.VHost, p.User, p)
	}
	for p := range f.State.TopicPermissions() {
		check(p.VHost, p.User, p)
	}
	for b := range f.State.Bindings() {
		if err := cost.CheckBinding(f.State.Exchange(b.VHost, b.Source), b); err != nil {
			f.add(b.VHost, "binding", b.Source+" to "+b.Destination, fmt.Sprintf(stays, err))
		}
	}
}

func (f *finder) underchargedTenants() {
	for _, vhost := range slices.Sorted(maps.Keys(f.FullCharges)) {
		f.add(vhost, "vhost", vhost, fmt.Sprintf(
			"its objects count for %d MiB on this node, which is near or above its share while memory is short", f.FullCharges[vhost]>>20))
	}
}
