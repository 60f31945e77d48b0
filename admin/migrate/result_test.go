package migrate

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/amqp/stream"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func wantSentences(t *testing.T, got []string, parts ...string) {
	t.Helper()
	if !slices.EqualFunc(got, parts, strings.Contains) {
		t.Errorf("got %q, want %q", got, parts)
	}
}

func declareQueues(t *testing.T, s *Service, names ...string) {
	t.Helper()
	for _, queue := range names {
		_, _, err := s.broker.Admin().DeclareQueue(t.Context(), "/", cluster.QueueSpec{Name: queue, Durable: true})
		testmust.Succeed(t, err)
	}
}

func TestStartComparesWithItsImport(t *testing.T) {
	t.Parallel()
	s := newService(t)
	declareQueues(t, s, "differs")
	p := importFrom(t, s, rabbit3(t, map[string][]string{
		"policies": {skippedPolicy},
		"queues":   {`"name":"ruled"`, `"name":"differs","arguments":{"x-max-priority":3}`}}))
	testmust.Succeed(t, check.Err(p.checkImport(s.broker.State())))
	_, err := s.broker.Admin().DeleteQueue(t.Context(), "/", "ruled", false, false)
	testmust.Succeed(t, err)
	testmust.Succeed(t, s.deletePolicies(t.Context(), p.overrides))
	wantSentences(t, p.checkImport(s.broker.State()).GetFailures(), ownPrefix, "ruled")
}

func TestEndComparesTheTopologies(t *testing.T) {
	t.Parallel()
	durable := func() *queueInfo { return &queueInfo{QueueDeclare: wire.QueueDeclare{Durable: true}, counted: true} }
	exchanges := map[name]*wire.ExchangeDeclare{{"/", "x"}: {Durable: true}}
	left := &survey{exchanges: exchanges,
		queues: map[name]*queueInfo{{"/", "both"}: durable(), {"/", "refused"}: durable(), {"/", "announced"}: durable(),
			{"/", "deleted"}: durable(), {"/", "transient"}: {}, {"other", "unchosen"}: durable()},
		bindings: []binding{{vhost: "/", source: "x", destination: "both", key: "k"}, {vhost: "/", source: "x", destination: "refused"}}}
	r, conn := newService(t).newRunner(&spec{Phase: finishing, VHosts: []string{"/"}}), &recordingConn{until: time.Now().Add(time.Hour)}
	r.pool.slots.Store(connKey{side: here, vhost: "/"}, newSlot(conn))
	r.spec.omit(queueID(name{"/", "announced"}))
	r.seen = seen{queueID(name{"/", "deleted"}): false, queueID(name{"/", "transient"}): false}
	r.surveys = [2]*survey{there: left, here: {exchanges: exchanges, queues: map[name]*queueInfo{{"/", "both"}: durable()}}}
	r.match()
	result, err := r.checkResult(t.Context(), nil)
	testmust.Succeed(t, err)
	wantSentences(t, result.GetFailures(), "queue 'refused' in vhost '/' cannot be declared", "the binding from 'x' to 'both'")
	wantSentences(t, result.GetLeftOut(), "'announced' in vhost '/': brokerd cannot have it", "'deleted' in vhost '/': it was deleted")

	r.pairs[name{"/", "both"}].moved[there].Add(1)
	r.surveys[here].queues[name{"/", "both"}].counted = false
	if _, err := r.checkResult(t.Context(), nil); err == nil {
		t.Error("a queue that is down counts as checked")
	}
}

func TestStreamThatRabbitMQHasLostIsCopiedAgain(t *testing.T) {
	t.Parallel()
	s, n := newService(t), name{"/", "log"}
	_, _, err := s.broker.Admin().DeclareQueue(t.Context(), "/", cluster.QueueSpec{Name: n.Name, Durable: true,
		Arguments: wire.Table{{Name: "x-queue-type", Value: wire.String(meta.TypeStream)}}})
	testmust.Succeed(t, err)
	r, conn := s.newRunner(&spec{Phase: aborting, VHosts: []string{"/"}}), new(recordingConn)
	r.pool.slots.Store(connKey{side: there, vhost: "/"}, newSlot(conn))
	r.seen = seen{queueID(n): false}
	r.surveys = [2]*survey{there: {}, here: {queues: map[name]*queueInfo{n: {kind: meta.TypeStream, messages: 5}}}}
	r.match()
	_, err = r.pairs[n].bookmark(t.Context(), here, stream.OpStoreOffset, 4)
	testmust.Succeed(t, err)
	r.mirror(t.Context())
	if mark, err := r.pairs[n].bookmark(t.Context(), here, stream.OpQueryOffset, 0); err != nil || mark.Found || len(conn.calls) != 1 {
		t.Errorf("bookmark %+v, %v; declared %v", mark, err, conn.calls)
	}
}

// The job does this if no command comes, or if a node has failed after the end.
func TestLoginIsReleasedInTime(t *testing.T) {
	t.Parallel()
	var deleted atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete && r.URL.Path == "/api/users/own" {
			deleted.Store(true)
		}
		fmt.Fprint(w, "null")
	}))
	defer server.Close()
	s, sp := newService(t), &spec{ID: "own", From: server.URL, Login: login{"own", "s3cret"}, Awaited: true}
	sp.end(finished, s.broker.State())
	sp.LoginUntil = time.Now()
	testmust.Succeed(t, s.commit(t.Context(), sp.update()))
	jobs := s.Kind().Plan(s.broker.State())
	if len(jobs) != 1 || !specIn(s.broker.State()).resumable() {
		t.Fatalf("%d jobs for %s", len(jobs), s.broker.State().Migration().Spec)
	}
	testmust.Succeed(t, jobs[0].Run(t.Context(), nil))
	if stored := string(s.broker.State().Migration().Spec); !deleted.Load() || strings.Contains(stored, "s3cret") {
		t.Errorf("the user is deleted: %t; stored: %s", deleted.Load(), stored)
	}
	answer, err := s.End(t.Context(), new(adminv1.EndMigrationRequest))
	testmust.Succeed(t, err)
	wantSentences(t, answer.GetCheck().GetFailures(), "could not be checked")
}

func TestCommandIsRepeatedOnlyAfterAnEnd(t *testing.T) {
	t.Parallel()
	for phase, want := range map[adminv1.MigrationPhase]error{aborted: nil, finishing: errChanged} {
		s, runs := newService(t), 0
		_, err := despiteEnd(s, func() (any, error) {
			sp := specIn(s.broker.State())
			runs++
			if runs == 1 {
				testmust.Succeed(t, s.commit(t.Context(), spec{Phase: phase}.update()))
			}
			return nil, s.commit(t.Context(), sp.update())
		})
		if err != want {
			t.Errorf("%s: got %v, want %v", phase, err, want)
		}
	}
}

func planWayBack(t *testing.T, s *Service, api *management) *backPlan {
	t.Helper()
	p, err := s.planBack(t.Context(), &spec{From: api.base, Phase: aborting, Back: true}, new(spec), api)
	testmust.Succeed(t, err)
	return p
}

func TestWayBackSaysThatMirroringEnds(t *testing.T) {
	t.Parallel()
	s := newService(t)
	declareQueues(t, s, "replaced", "outranked", "new", "kept")
	testmust.Succeed(t, s.putPolicies(t.Context(), []*meta.Policy{
		{VHost: "/", Name: "changed", Pattern: "^replaced", Priority: 1, Definition: []byte(`{"max-length":2000}`)},
		{VHost: "/", Name: "added", Pattern: "^(outranked|new)", Priority: 1, Definition: []byte(`{"dead-letter-exchange":""}`)}}))
	p := planWayBack(t, s, rabbit3(t, map[string][]string{
		"policies": {`"name":"all","pattern":"","definition":{"ha-mode":"all"}`,
			`"name":"changed","pattern":"^replaced","priority":1,"definition":{"ha-mode":"all","max-length":1000}`},
		"queues": {`"name":"replaced","policy":"changed"`, `"name":"outranked","policy":"all"`, `"name":"kept","policy":"all"`}}))
	ends := slices.DeleteFunc(p.LeftOut, func(s string) bool { return !strings.HasPrefix(s, "mirroring ends") })
	wantSentences(t, ends, ": queue 'new' in vhost '/', queue 'outranked' in vhost '/', queue 'replaced' in vhost '/'")
	if strings.Contains(fmt.Sprint(ends), "kept") {
		t.Errorf("got %q", ends)
	}
}

// rabbit43 scripts a RabbitMQ 4.3.5, whose export is empty unless answers has one.
func rabbit43(t *testing.T, answers map[string]string) *management {
	all := map[string]string{
		"overview":    `{"rabbitmq_version":"4.3.5","listeners":[{"protocol":"amqp","port":1}],"object_totals":{"connections":3}}`,
		"definitions": `{"vhosts":[{"name":"/"}]}`, "nodes": `[{"enabled_plugins":["rabbitmq_management"]}]`}
	maps.Copy(all, answers)
	return scripted(t, all)
}

func TestClientsOfRabbitMQ43AreCounted(t *testing.T) {
	t.Parallel()
	api := rabbit43(t, map[string]string{"users": `[{"name":"app"}]`,
		"connections/username/app":          `[{"name":"a","user":"app","vhost":"other"}]`,
		"connections/username/" + ownPrefix: `[{"name":"own","user":"` + ownPrefix + `1","vhost":"/"}]`})
	api.login.User = ownPrefix + "1"
	remote, err := api.survey(t.Context())
	testmust.Succeed(t, err)
	r := new(Service).newRunner(&spec{Phase: finishing, VHosts: []string{"/"}, IgnoreIdleClients: true})
	r.surveys = [2]*survey{there: remote, here: {}}
	wantSentences(t, r.obstacles(), "(1 that RabbitMQ counts", "client a of user 'app'")
	r.spec.OnlyChosen = true
	wantSentences(t, r.obstacles(), "(1 that RabbitMQ counts")
}

func TestExportOfRabbitMQ43IsCompleted(t *testing.T) {
	t.Parallel()
	s := newService(t)
	p := importFrom(t, s, rabbit43(t, map[string]string{
		"exchanges": `[{"vhost":"/","name":"inner","type":"fanout","durable":true,"internal":true,"arguments":{"alternate-exchange":"ae"}}]`,
		"definitions": `{"vhosts":[{"name":"/","limits":{},"metadata":{"description":"","tags":[],"default_queue_type":"classic"}}],
			"users":[],"permissions":[],"topic_permissions":[],"global_parameters":[],"parameters":[],"policies":[],"exchanges":[],
			"queues":[{"vhost":"/","name":"q","type":"classic","durable":true,"auto_delete":false,"arguments":{}}],
			"bindings":[{"vhost":"/","source":"inner","destination":"q","destination_type":"queue","routing_key":"","arguments":{}},
				{"vhost":"/","source":"amq.topic","destination":"exclusive","destination_type":"queue","routing_key":"","arguments":{}}]}`}))
	x, bindings := s.broker.State().Exchange("/", "inner"), slices.Collect(s.broker.State().BindingsFrom("/", "inner"))
	if x == nil || !x.Internal || len(stored(x.Arguments)) != 1 || len(bindings) != 1 || strings.Contains(fmt.Sprint(p.LeftOut), "exclusive") {
		t.Errorf("exchange %+v with %d bindings; left out %q", x, len(bindings), p.LeftOut)
	}
}

func TestWayBackToRabbitMQ43(t *testing.T) {
	t.Parallel()
	s := newService(t)
	d, err := definitions.ParseValid(t.Context(), []byte(`{"users":[{"name":"u","password_hash":"","tags":[]}],
		"exchanges":[{"vhost":"/","name":"keyed","type":"topic"},{"vhost":"/","name":"spread","type":"x-modulus-hash"}],
		"queues":[{"vhost":"/","name":"q"}],
		"bindings":[{"vhost":"/","source":"keyed","destination":"q","destination_type":"queue","routing_key":"#.a.#.b.#"}],
		"topic_permissions":[{"vhost":"/","user":"u","exchange":"keyed","write":"a","read":"a"},
			{"vhost":"/","user":"u","exchange":"nowhere","write":"a","read":"a"}]}`), "file")
	testmust.Succeed(t, err)
	steps, err := definitions.Diff(s.broker.State(), d)
	testmust.Succeed(t, err)
	_, err = definitions.Apply(t.Context(), s.broker, steps, definitions.ApplyOptions{})
	testmust.Succeed(t, err)
	s.globalPrefetch.Store(name{"/", "q"}, "u")

	p := planWayBack(t, s, rabbit43(t, nil))
	wantSentences(t, p.LeftOut, "a global prefetch applies to each consumer", "argon2id", "more than two words #", "exchange that does not exist", "the hash")
	_, late := p.splitRules()
	if i := slices.IndexFunc(late, func(e definitions.Entry) bool { return e.Topic != nil }); i < 0 || late[i].Topic.Exchange != "keyed" {
		t.Errorf("after the topology come %v", late)
	}
	if p = planWayBack(t, s, rabbit43(t, map[string]string{
		"deprecated-features": `[{"name":"` + policy.GlobalPrefetch + `","state":"permitted"}]`})); strings.Contains(fmt.Sprint(p.LeftOut), "prefetch") {
		t.Errorf("with a permitted global prefetch: %q", p.LeftOut)
	}
}

func TestPlanNamesAnUnknownRelease(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]bool{"4.3.9": false, "4.4.0": true, "5.0.0": true, "3.13.7": false} {
		api := rabbit43(t, map[string]string{"overview": `{"rabbitmq_version":"` + version + `","listeners":[{"protocol":"amqp","port":1}]}`})
		if notes := planWayBack(t, newService(t), api).Notes; strings.Contains(fmt.Sprint(notes), "newer than any release") != want {
			t.Errorf("%s: %q", version, notes)
		}
	}
}
