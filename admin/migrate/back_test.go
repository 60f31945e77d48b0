package migrate

import (
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/frontend/shovel"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestWayBackNeedsConsentToALoss(t *testing.T) {
	t.Parallel()
	s := newService(t)
	for _, queue := range []string{"expiring", "poison", "changed"} {
		_, _, err := s.broker.Admin().DeclareQueue(t.Context(), "/", cluster.QueueSpec{Name: queue, Durable: true})
		testmust.Succeed(t, err)
	}
	// RabbitMQ skips this policy for a classic queue, and with it the dead-letter exchange.
	testmust.Succeed(t, s.putPolicies(t.Context(), []*meta.Policy{{VHost: "/", Name: "p", Pattern: "^poison",
		Definition: []byte(`{"delivery-limit":3,"dead-letter-exchange":"dead"}`)}}))
	api := rabbit3(t, map[string][]string{
		"policies": {`"name":"old","pattern":"^expiring","definition":{"message-ttl":5}`},
		"queues":   {`"name":"changed","arguments":{"x-max-priority":3}`}})
	r := &adminv1.MigrateBackRequest{Migration: &adminv1.MigrationOptions{From: strings.Replace(api.base, "//", "//u:p@", 1)}}
	if _, err := s.Back(t.Context(), r); err == nil || !strings.Contains(err.Error(), "--accept-differences") {
		t.Errorf("got %v, want a refusal", err)
	}
	r.DryRun = true
	for accepts, want := range map[bool][]string{false: {"expiring", "poison"}, true: nil} {
		r.Migration.AcceptDifferences = accepts
		p, err := s.Back(t.Context(), r)
		testmust.Succeed(t, err)
		if refuses := strings.Contains(p.GetRefusal(), "--accept-differences"); refuses == accepts {
			t.Errorf("with consent %t, the dry run says %q", accepts, p.GetRefusal())
		}
		var held []string
		for _, d := range p.GetDifferences() {
			if d.GetHeld() {
				held = append(held, d.GetName())
			}
		}
		if !slices.Equal(held, want) || !strings.Contains(strings.Join(p.GetLeftOut(), ""), "declaration that was made here: queue 'changed'") {
			t.Errorf("held %q, want %q; left out %q", held, want, p.GetLeftOut())
		}
	}
}

func TestWayBackSparesRabbitsBacklog(t *testing.T) {
	t.Parallel()
	s := newService(t)
	testmust.Succeed(t, s.putPolicies(t.Context(), []*meta.Policy{
		{VHost: "/", Name: "all", Pattern: "^(theirs|kept)", Definition: []byte(`{"max-length":1}`)},
		{VHost: "/", Name: "keep", Pattern: "^(kept|uncovered)", Priority: 5, Definition: []byte(`{"dead-letter-exchange":"dead"}`)},
		{VHost: "/", Name: "narrowed", Pattern: "^none", Priority: 9, Definition: []byte(`{"dead-letter-exchange":"dead"}`)}}))
	api := rabbit3(t, map[string][]string{
		"policies": {`"name":"narrowed","pattern":"^uncovered","priority":9,"definition":{"dead-letter-exchange":"dead"}`,
			`"name":"old","pattern":"^uncovered","definition":{"message-ttl":5}`},
		"queues": {`"name":"theirs"`, `"name":"kept"`, `"name":"uncovered","policy":"narrowed"`}})
	p, err := s.planBack(t.Context(), &spec{From: api.base, Phase: aborting, Back: true}, new(spec), api)
	testmust.Succeed(t, err)
	var held, order []string
	for _, d := range p.Differences {
		if d.GetHeld() {
			held = append(held, d.GetName())
		}
	}
	if want := []string{"uncovered", "theirs"}; !slices.Equal(held, want) {
		t.Errorf("held %q, want %q", held, want)
	}
	for _, e := range p.rules {
		if e.Policy != nil {
			order = append(order, e.Policy.Name)
		}
	}
	if want := []string{"narrowed", "keep", "all"}; !slices.Equal(order, want) {
		t.Errorf("RabbitMQ gets %q, want %q", order, want)
	}
}

func TestShovelIsNotHandedOverWithAGap(t *testing.T) {
	t.Parallel()
	dialer := &link.Dialer{Broker: newService(t).broker}
	for _, c := range []struct {
		more, replaced string
		moves          bool
	}{
		{"", "", true},
		{"", `{"src-queue":"in"}`, true},
		{"", `{"src-exchange":"amq.topic"}`, false},
		{`,"src-consumer-args":{"x-stream-offset":"first"}`, "", false},
	} {
		p := &meta.Parameter{VHost: "/", Component: shovel.Component, Name: "s",
			Value: []byte(`{"src-uri":"amqp:///%2F","src-queue":"in","dest-uri":"amqp:///%2F","dest-queue":"out"` + c.more + "}")}
		p.Author.Administrator = true
		if _, err := shovel.Successor(dialer, p, p.Value, []byte(c.replaced), []string{"/"}); (err == nil) != c.moves {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestLinkIsOneObstacleWithItsName(t *testing.T) {
	t.Parallel()
	r := new(Service).newRunner(&spec{Phase: aborting})
	r.surveys[here] = &survey{}
	for _, connection := range []string{"local.17", "local.18"} {
		r.surveys[here].clients = append(r.surveys[here].clients,
			&adminv1.MigrationClient{Name: connection, Client: "Shovel archive", Protocol: "Direct 0-9-1"})
	}
	if got := r.obstacles(); len(got) != 1 || !strings.HasPrefix(got[0], "Shovel archive") {
		t.Errorf("obstacles %q", got)
	}
}

func TestReturnExchangesOutlastAnAbort(t *testing.T) {
	t.Parallel()
	for phase, deletions := range map[adminv1.MigrationPhase]int{aborted: 0, finished: 1} {
		p, conn := &pool{spec: &spec{Phase: phase, VHosts: []string{"/"}}}, new(recordingConn)
		p.slots.Store(connKey{side: there, vhost: "/"}, newSlot(conn))
		testmust.Succeed(t, p.deleteOwn(t.Context(), there, &survey{exchanges: map[name]*wire.ExchangeDeclare{{"/", ownPrefix + "1"}: {}}}))
		if len(conn.calls) != deletions {
			t.Errorf("%s: sent %v, want %d deletions", phase, conn.calls, deletions)
		}
	}
}

func TestPlanSaysWhatQuorumChanges(t *testing.T) {
	t.Parallel()
	p := &plan{MigrationPlan: new(adminv1.MigrationPlan), spec: &spec{Quorum: quorumAll}, there: &survey{}}
	p.reviewQueues()
	if notes := strings.Join(p.Notes, "\n"); !strings.Contains(notes, "delivery limit of 20") || !strings.Contains(notes, "classic_queues") {
		t.Errorf("notes: %s", notes)
	}
}

func TestRepeatedStartNamesTheFlagThatItEnds(t *testing.T) {
	t.Parallel()
	p := newPlan(&spec{Prefetch: 8})
	p.reviewFlags(&spec{Phase: running, Quorum: quorumAll, Prefetch: 8})
	if len(p.Notes) != 1 || !strings.Contains(p.Notes[0], "ends --quorum all") {
		t.Errorf("notes: %q", p.Notes)
	}
}

func TestRightsAreExtendedNoFurtherThanTheOriginal(t *testing.T) {
	t.Parallel()
	all := &rights{queues: []string{"mail.tasks"}, topics: []*meta.TopicPermission{{User: "keyed", Exchange: "mail", Write: "^a"}}}
	for _, c := range []struct{ user, write, read, extensible, restricted string }{
		{"worker", "^mail$", "^mail", "mail", ""},
		{"extended", "^mail$" + extension(returnPrefix("mail")), "^mail", "", ""},
		{"publisher", "^mail$", "", "", ""},
		{"reader", "", ".*", "", ""},
		{"keyed", "^mail$", ".*", "", "mail"},
		{"free", ".*", ".*", "", ""},
	} {
		extensible, restricted := all.lacking(&meta.Permission{User: c.user, Write: c.write, Read: c.read}, []string{"mail", "billing"})
		if strings.Join(extensible, ",") != c.extensible || strings.Join(restricted, ",") != c.restricted {
			t.Errorf("%+v: got %q and %q", c, extensible, restricted)
		}
	}
	if permits("^mail$" + extension(returnPrefix("mail")))(returnPrefix("billing")) {
		t.Error("an extension covers the return exchanges of another original")
	}
}

func TestWayBackNamesWhatHoldsMessagesBack(t *testing.T) {
	t.Parallel()
	s := newService(t)
	_, _, err := s.broker.Admin().DeclareQueue(t.Context(), "/", cluster.QueueSpec{Name: "slow", Durable: true, AutoDelete: true})
	testmust.Succeed(t, err)
	setPolicy(t, s, "^slow", `{"max-delivery-rate":"5/s","message-ttl":9000,"dead-letter-exchange":"dead"}`)
	api := rabbit3(t, map[string][]string{"queues": {`"name":"slow","messages_ready":20,"arguments":{"x-max-length":10}`}})
	p, err := s.planBack(t.Context(), &spec{From: api.base, Phase: aborting, Back: true}, new(spec), api)
	testmust.Succeed(t, err)
	for _, cause := range []string{"max-delivery-rate", "retry queues", "length limit at RabbitMQ"} {
		if !slices.ContainsFunc(p.Notes, func(note string) bool { return strings.Contains(note, cause) && strings.Contains(note, "'slow'") }) {
			t.Errorf("%q is missing from %q", cause, p.Notes)
		}
	}
}
