package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/preview"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/frontend/link"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// emptyHost is the host of a broker whose queues are all empty.
type emptyHost struct {
	Host
	broker *cluster.Broker
}

func (emptyHost) Queues(context.Context, bool) ([]*adminv1.Queue, error) { return nil, nil }

func (emptyHost) Connections(context.Context) ([]*adminv1.Connection, []string, error) {
	return nil, nil, nil
}

func (emptyHost) Consumers(context.Context) ([]*adminv1.Consumer, []*adminv1.Channel, error) {
	return nil, nil, nil
}

func (h emptyHost) Preview() preview.Cluster {
	return preview.Of(h.broker, func(_ context.Context, vhost string) map[uint64]*adminv1.Queue {
		all := make(map[uint64]*adminv1.Queue)
		for q := range h.broker.State().QueuesIn(vhost) {
			all[q.ID] = &adminv1.Queue{State: adminv1.QueueState_QUEUE_STATE_RUNNING}
		}
		return all
	})
}

func newService(t *testing.T) *Service {
	b := openBroker(t)
	return &Service{broker: b, dialer: &link.Dialer{Broker: b}, host: emptyHost{broker: b}}
}

// rabbit3 scripts a RabbitMQ 3.10 without statistics. lists holds the fields of the objects of the
// vhost /, by the path of their list.
func rabbit3(t *testing.T, lists map[string][]string) *management {
	answers := map[string]string{"overview": `{"rabbitmq_version":"3.10.8","listeners":[{"protocol":"amqp","port":1}]}`}
	export := map[string]json.RawMessage{}
	for _, section := range sections {
		var rows []string
		for _, fields := range lists[section] {
			if section == "queues" {
				fields += `,"type":"classic","durable":true,"messages":20`
			}
			rows = append(rows, `{"vhost":"/",`+fields+`}`)
		}
		answers[section] = "[" + strings.Join(rows, ",") + "]"
		export[section] = json.RawMessage(answers[section])
	}
	export["vhosts"] = json.RawMessage(`[{"name":"/"}]`)
	file, err := json.Marshal(export)
	testmust.Succeed(t, err)
	answers["definitions"] = string(file)
	return scripted(t, answers)
}

// importFrom does what a start does to the definitions.
func importFrom(t *testing.T, s *Service, api *management) *plan {
	t.Helper()
	p, err := s.plan(t.Context(), &spec{From: api.base, Phase: running}, api)
	testmust.Succeed(t, err)
	testmust.Succeed(t, s.carryOut(t.Context(), p))
	return p
}

func wantInForce(t *testing.T, s *Service, name, kind string, want policy.InForce) {
	t.Helper()
	if got := policy.InForceOf(nil, s.broker.Policies("/").For(name, kind)); !maps.Equal(got, want) {
		t.Errorf("%s has %v, want %v", name, got, want)
	}
}

func setPolicy(t *testing.T, s *Service, pattern, definition string) {
	t.Helper()
	_, err := s.broker.Admin().PutPolicy(t.Context(), meta.Policy{VHost: "/", Name: "own", Pattern: pattern, Priority: 9, Definition: []byte(definition)})
	testmust.Succeed(t, err)
}

// RabbitMQ skips this policy for classic queues.
const skippedPolicy = `"name":"skipped","pattern":"^r","definition":{"delivery-limit":5,"message-ttl":3000}`

func TestImportKeepsRabbitsChoiceOfPolicies(t *testing.T) {
	t.Parallel()
	s := newService(t)
	setPolicy(t, s, "^bills", `{"history":"1h"}`)
	lists := map[string][]string{
		"policies": {skippedPolicy,
			`"name":"ha","pattern":"^mirrored","priority":1,"definition":{"ha-mode":"all"}`,
			`"name":"short","pattern":"^mirrored|^bills","definition":{"max-length":30}`,
			`"name":"a","pattern":"^tie","definition":{"alternate-exchange":"a"}`,
			`"name":"b","pattern":"^tie","definition":{"alternate-exchange":"b"}`},
		"queues":    {`"name":"r.(1"`, `"name":"mirrored","policy":"ha"`, `"name":"bills","policy":"short"`},
		"exchanges": {`"name":"tie","type":"direct","policy":"b"`},
	}
	for i := range namesPerOverride + 1 {
		lists["queues"] = append(lists["queues"], fmt.Sprintf(`"name":"r%03d%s"`, i, strings.Repeat(".", 250)))
	}
	if p := importFrom(t, s, rabbit3(t, lists)); len(p.Differences) > 0 {
		t.Errorf("differences: %v", p.Differences)
	}
	wantInForce(t, s, "r.(1", meta.TypeClassic, nil)
	wantInForce(t, s, "rx(1", meta.TypeQuorum, policy.InForce{"delivery-limit": int64(5), "message-ttl": int64(3000)})
	wantInForce(t, s, "mirrored", meta.TypeClassic, nil)
	wantInForce(t, s, "bills", meta.TypeClassic, policy.InForce{"max-length": int64(30)})
	wantInForce(t, s, "tie", policy.Exchange, policy.InForce{"alternate-exchange": "b"})
	if e := s.broker.Policies("/").ForQueue("bills", meta.TypeClassic); e.Definition()["history"] != "1h" {
		t.Errorf("bills has lost the key of this cluster's policy: %v", e.Values)
	}
}

func TestRepeatedStartRenewsOverrides(t *testing.T) {
	t.Parallel()
	s := newService(t)
	api := rabbit3(t, map[string][]string{"policies": {skippedPolicy}, "queues": {`"name":"removed"`, `"name":"ruled"`}})
	importFrom(t, s, api)
	if p := importFrom(t, s, api); len(p.obsolete) > 0 || len(storedOverrides(s.broker.State(), "/")) != 1 {
		t.Errorf("the same start replaces %v by %v", p.obsolete, p.overrides)
	}
	importFrom(t, s, rabbit3(t, map[string][]string{
		"policies": {skippedPolicy, `"name":"new","pattern":"^ruled","definition":{"max-length":30}`},
		"queues":   {`"name":"ruled","policy":"new"`}}))
	wantInForce(t, s, "removed", meta.TypeClassic, nil)
	if got := s.broker.Policies("/").ForQueue("ruled", meta.TypeClassic).Policy; got != "new" {
		t.Errorf("ruled follows %q", got)
	}
}

// The queue may have messages from an earlier start, on which a limit acts at once.
func TestOverrideComesWithItsDeadLetterRoute(t *testing.T) {
	t.Parallel()
	s := newService(t)
	setPolicy(t, s, "^bills", `{"history":"1h"}`)
	importFrom(t, s, rabbit3(t, map[string][]string{"queues": {`"name":"bills"`}}))
	s.broker.OnChange(func(state *meta.State, _ []meta.Change) {
		if len(storedOverrides(state, "/")) > 0 && state.Queue("/", "dead") == nil {
			t.Error("a state has the limit without its dead-letter queue")
		}
	})
	importFrom(t, s, rabbit3(t, map[string][]string{
		"policies": {`"name":"short","pattern":"^bills","definition":{"max-length":3,"dead-letter-exchange":"","dead-letter-routing-key":"dead"}`},
		"queues":   {`"name":"bills","policy":"short"`, `"name":"dead"`}}))
	wantInForce(t, s, "bills", meta.TypeClassic, policy.InForce{"max-length": int64(3), "dead-letter-exchange": "", "dead-letter-routing-key": "dead"})
}

func TestConvertedQueueGoesOnFollowingItsPolicy(t *testing.T) {
	t.Parallel()
	api := rabbit3(t, map[string][]string{"policies": {`"name":"p","pattern":"","definition":{"max-length":30}`}, "queues": {`"name":"q","policy":"p"`}})
	p, err := newService(t).plan(t.Context(), &spec{From: api.base, Quorum: quorumAll}, api)
	testmust.Succeed(t, err)
	if o := p.overrides; len(p.Differences) > 0 || len(o) != 1 || !o[0].Operator || string(o[0].Definition) != `{"delivery-limit":-1}` {
		t.Errorf("notes %q, differences %v", p.Notes, p.Differences)
	}
}

func TestDifferencesThatDiscardHoldTheirQueues(t *testing.T) {
	t.Parallel()
	s := newService(t)
	setPolicy(t, s, "^short", `{"message-ttl":1000}`)
	api := rabbit3(t, map[string][]string{
		"exchanges": {`"name":"lvc","type":"x-lvc"`},
		"queues": {`"name":"short"`, `"name":"short-auto","auto_delete":true`, `"name":"same"`,
			`"name":"fair","arguments":{"x-dispatch":"least-busy"}`, `"name":"dedup","arguments":{"x-message-deduplication":true}`,
			`"name":"letters","arguments":{"x-dead-letter-exchange":"lvc"}`}})
	p := importFrom(t, s, api)
	var named []string
	for _, d := range p.Differences {
		named = append(named, fmt.Sprint(d.Name, " ", d.Discarded, d.Held))
	}
	if want := []string{"dedup 20 true", "fair 0 false", "letters 0 true", "short 20 true", "short-auto 20 false"}; !slices.Equal(named, want) {
		t.Fatalf("got %q, want %q: %v", named, want, p.Differences)
	}

	var r *runner
	restart := func() {
		testmust.Succeed(t, s.commit(t.Context(), p.spec.update()))
		p.spec = specIn(s.broker.State())
		r = s.newRunner(p.spec)
		testmust.Succeed(t, r.survey(t.Context(), api))
	}
	wantHeld := func(when string, want ...string) {
		t.Helper()
		testmust.Succeed(t, r.reviewHolds(t.Context()))
		var held []string
		for _, q := range r.describe().GetQueues() {
			if strings.Contains(q.GetProblem(), "--accept-differences") {
				held = append(held, q.GetName())
			}
		}
		if slices.Sort(held); !slices.Equal(held, want) {
			t.Errorf("%s: held %q, want %q", when, held, want)
		}
	}
	restart()
	wantHeld("at the start", "dedup", "letters", "short")
	testmust.Succeed(t, s.acceptPresent(t.Context(), p.spec))
	restart()
	wantHeld("after the acceptance")
	p = importFrom(t, s, api)
	p.spec.revision = r.spec.revision
	restart()
	wantHeld("after another start")
	setPolicy(t, s, "^short", `{"message-ttl":10}`)
	wantHeld("with a new difference", "short")
	setPolicy(t, s, "^other", `{"message-ttl":10}`)
	wantHeld("without its cause")
	p.spec.Holds, p.spec.Accepted = false, nil
	restart()
	wantHeld("started by an older release")
}

func TestOverridesOfShortLivedQueuesDoNotPileUp(t *testing.T) {
	t.Parallel()
	s := newService(t)
	r := s.newRunner(importFrom(t, s, rabbit3(t, map[string][]string{"policies": {skippedPolicy}, "queues": {`"name":"remains"`}})).spec)
	for _, queue := range []string{"r1", "r2", "r3"} {
		_, _, err := s.broker.Admin().DeclareQueue(t.Context(), "/", cluster.QueueSpec{Name: queue, Durable: true})
		testmust.Succeed(t, err)
		testmust.Succeed(t, r.survey(t.Context(), rabbit3(t, map[string][]string{"policies": {skippedPolicy}, "queues": {`"name":"` + queue + `"`}})))
		testmust.Succeed(t, r.override(t.Context(), "/", map[object]bool{{name: name{"/", queue}}: true}))
		wantInForce(t, s, queue, meta.TypeClassic, nil)
		_, err = s.broker.Admin().DeleteQueue(t.Context(), "/", queue, false, false)
		testmust.Succeed(t, err)
	}
	wantInForce(t, s, "remains", meta.TypeClassic, nil)
	if n := len(storedOverrides(s.broker.State(), "/")); n != 2 {
		t.Errorf("%d overrides, want that of the start and the last one", n)
	}
}
