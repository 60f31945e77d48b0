package api

import (
	"slices"
	"strings"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func (c *call) alterations() adminv1.AlterationServiceClient {
	return adminv1.NewAlterationServiceClient(c.admin)
}

// objectName returns the name of the queue or exchange of the path.
func (c *call) objectName() string {
	if c.namesExchange() {
		return c.exchangeName("name")
	}
	return c.params["name"]
}

var alterFields = []string{"set", "remove", "forget_former", "dry_run", "fingerprint"}

func alterArguments(c *call) (any, error) {
	f := c.fields()
	r := &adminv1.AlterArgumentsRequest{Vhost: c.params["vhost"], Name: c.objectName(), Exchange: c.namesExchange(),
		Set: f.table("set"), ForgetFormer: f.flag("forget_former"), DryRun: f.flag("dry_run"),
		Fingerprint: f.text("fingerprint")}
	if f.values["remove"] != nil {
		r.Remove = f.tags("remove")
	}
	for name := range f.values {
		// A misspelt dry_run must not make the change.
		if !slices.Contains(alterFields, name) {
			f.refuse("unknown field %.100q: want one of %s", name, strings.Join(alterFields, ", "))
		}
	}
	if f.err != nil {
		return nil, f.err
	}
	done, err := c.alterations().AlterArguments(c.ctx(), r)
	if err != nil {
		return nil, explained(err)
	}
	o := obj("arguments", shown(done.GetArguments()), "changed", done.GetChanged(), "former", done.GetFormer(),
		"warnings", append([]string{}, done.GetWarnings()...), "fingerprint", done.GetFingerprint())
	if r.DryRun {
		return withEffects(o, done.GetEffects()), nil
	}
	return o, nil
}

// withFormer adds to o the former arguments of the object of the path, and who still declares them.
func (c *call) withFormer(o *object) (*object, error) {
	r, err := c.alterations().ListFormerArguments(c.ctx(),
		&adminv1.ListFormerArgumentsRequest{Vhost: c.params["vhost"], Name: c.objectName(), Exchange: c.namesExchange()})
	if len(r.GetFormer()) == 0 {
		return o, err
	}
	former := make([]*object, len(r.GetFormer()))
	for i, t := range r.GetFormer() {
		former[i] = shown(t.GetFields())
	}
	declarers := make([]*object, len(r.GetDeclarers()))
	for i, d := range r.GetDeclarers() {
		s := d.GetSeries()
		declarers[i] = obj("arguments", shown(d.GetArguments()), "user", d.GetUser(), "host", d.GetHost(), "client_name", d.GetClientName(),
			"protocol", d.GetProtocol(), "connected", d.GetConnected(), "count", s.GetCount(), "last", s.GetLast().AsTime().UnixMilli(),
			"nodes", s.GetNodes())
	}
	o.add("former", obj("arguments", former, "declarers", declarers, "unreachable_nodes", append([]string{}, r.GetUnreachableNodes()...)))
	return o, nil
}
