package protocols

import (
	"testing"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (s *shovelSite) parameter() *meta.Parameter {
	return s.Broker().State().Parameter("/", shovel.Component, "s")
}

func TestCountSurvivesTheNode(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.StartOne(t)
		s := shovelSiteAt(t, n.Node())
		s.set(keys{"src-delete-after": 10})
		s.publish("", "from", numbered(3)...)
		testwait.Until(t, "the running shovel has saved its count", func() bool { return s.parameter().Moved == 3 })
		s.publish("", "from", numbered(4)...)
		testwait.Until(t, "it goes on without a restart", func() bool { return s.status().Forwarded == 7 })
		s.must(n.Stop())

		s.must(n.Start())
		s = shovelSiteAt(t, n.Node())
		s.publish("", "from", numbered(20)...)
		testwait.Until(t, "the deletion", func() bool { return s.parameter() == nil })
		s.holds("from", 17)
	})
}

func TestExportAndImportGrantNoRights(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	from := startShovelSite(t)
	pat := from.addUser("pat", ".*")
	for _, c := range []struct {
		vhost        string
		author, want meta.Author
		state        link.State
	}{
		{"", administrator, administrator, link.Running},
		{"", meta.Author{}, meta.Author{}, link.Disabled},
		{"", pat, pat, link.Running},
		{"/", pat, meta.Author{}, link.Disabled}, // the file has no users
	} {
		from.must(from.setAs(c.author, nil))
		to, ctx := startShovelSite(t), cluster.WithAuthor(t.Context(), administrator)
		d, err := definitions.Parse(ctx, definitions.Export(from.Broker().State(), c.vhost).AppendJSON(nil), "export")
		to.must(err)
		if c.vhost != "" {
			d, err = d.In(c.vhost)
			to.must(err)
		}
		plan, err := definitions.Diff(to.Broker().State(), d)
		to.must(err)
		plan, wrong := plan.CheckLinks(ctx, to.Broker())
		report, err := definitions.Apply(ctx, to.Broker(), plan, definitions.ApplyOptions{})
		to.must(err)
		if p := to.parameter(); len(wrong)+len(d.Warnings) > 0 || p.Author != c.want || p.Enabled() != (len(report.Warnings) == 0) {
			t.Errorf("%+v: got %+v with %v, %v and %v", c, p, wrong, d.Warnings, report.Warnings)
		}
		to.await(c.state, "")
	}
}
