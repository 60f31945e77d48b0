package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/cluster/records/changes"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// namedRefusals bounds the findings of refusedArguments.
const namedRefusals = 20

// refusedArguments offers the alteration that would end a client's 406. It only informs, because the
// client may be the one that is wrong. failing_clients warns if the client keeps trying.
func (d *diagnosis) refusedArguments() {
	offered := map[string]bool{}
	for _, refused := range d.Broker.RefusedDeclarers() {
		alter, ok := d.alterCommand(refused.VHost, refused.Remedy)
		if !ok || offered[alter] || len(offered) == namedRefusals {
			continue // the instances of an application need one command
		}
		offered[alter] = true
		who := client(refused.Name, refused.User, refused.Host)
		d.found(info, &adminv1.Finding{Vhost: valid(refused.VHost), Object: valid(refused.Remedy.Name),
			Finding:  valid(fmt.Sprintf("%s declares %s with other arguments, and is refused", who, refused.Object())),
			Evidence: howOften(&adminv1.ClientFailures{Series: SeriesOn(d.Name, refused.Series)}, "refusals"),
			Remedy:   "if the client is right, change the arguments in place; the present ones stay accepted: " + alter})
	}
}

// alterCommand returns the command for spec. ok is false if its arguments do not fit on a command line.
func (d *diagnosis) alterCommand(vhost string, spec cluster.AlterSpec) (line string, ok bool) {
	words, ok := d.Arguments(spec.Set.Encode())
	if spec.Exchange {
		return shell.Offer(d.ClusterID, "exchanges alter", spec.Name).In(vhost).With("argument", words...).With("remove", spec.Remove...).String(), ok
	}
	return shell.Offer(d.ClusterID, "queues alter", spec.Name).In(vhost).With("argument", words...).With("remove", spec.Remove...).String(), ok
}

// ofArguments returns the alterations of a queue or an exchange that have changed one of the keys.
func (f *causeFinder) ofArguments(vhost, title string, keys []string) (list causeList) {
	for _, c := range f.recent(vhost, changes.Altered) {
		name, was := titleAndArguments(c.Before)
		if name != title {
			continue
		}
		_, is := titleAndArguments(c.After)
		var effects []string
		for _, argument := range argumentsOfKeys(slices.Concat(was, is), keys) {
			if from, to := argumentText(was, argument), argumentText(is, argument); from != to {
				effects = append(effects, fmt.Sprintf("%s from %s to %s", argument, from, to))
			}
		}
		if effects != nil {
			list = append(list, cause{c.Time, fmt.Sprintf("%s was altered: %s", title, strings.Join(effects, ", "))})
		}
	}
	return list
}

// titleAndArguments describes a queue or an exchange, with the title that governed has.
func titleAndArguments(e meta.Entity) (title string, args wire.Table) {
	var encoded []byte
	switch e := e.(type) {
	case *meta.Queue:
		title, encoded = "queue '"+e.Name+"'", e.Arguments
	case *meta.Exchange:
		title, encoded = "exchange '"+e.Name+"'", e.Arguments
	}
	args, _ = wire.ParseTable(encoded) // the declaration has checked them
	return title, args
}

// argumentsOfKeys returns the names in args that stand for one of the policy keys, sorted.
func argumentsOfKeys(args wire.Table, keys []string) (names []string) {
	for _, a := range args {
		if slices.Contains(keys, policy.KeyOfArgument(a.Name)) {
			names = append(names, a.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func argumentText(args wire.Table, name string) string {
	switch v, ok := args.Get(name); {
	case !ok:
		return "unset"
	case v.Kind == wire.KindString:
		return fmt.Sprintf("%q", v.Str)
	default:
		return fmt.Sprint(v.ByValue().Int)
	}
}
