package management

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// applying is a cluster to which a test applies files of the vhost /.
type applying struct {
	*testcluster.Cluster
	t *testing.T
}

func applies(t *testing.T, nodes int, test func(*testing.T, applying), edit ...func(*config.Config)) {
	appliesAfter(t, meta.NewestRelease, nodes, test, edit...)
}

// appliesAfter is applies for a cluster that comes from a release, and has not finished its upgrade.
func appliesAfter(t *testing.T, r meta.Release, nodes int, test func(*testing.T, applying), edit ...func(*config.Config)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		if r != meta.NewestRelease {
			edit = append(edit, testcluster.UpgradedFrom(t, r))
		}
		test(t, applying{testcluster.Start(t, nodes, edit...), t})
	})
}

// topologyFile builds a file from lines such as "queue q", "topic x", "bind x q key", "link x y key" for
// a binding between exchanges, and "policy name pattern {...}". A queue's or an exchange's arguments, and
// after them its further fields, follow its name.
func topologyFile(lines ...string) []*adminv1.DefinitionFile {
	sections := map[string][]string{"queues": nil, "exchanges": nil, "bindings": nil, "policies": nil}
	for _, line := range lines {
		w := append(strings.Fields(line), "", "")
		add := func(section, format string, args ...any) {
			sections[section] = append(sections[section], "{"+fmt.Sprintf(format, args...)+"}")
		}
		arguments := func() string {
			if w[2] == "" {
				return ""
			}
			return `, "arguments": ` + strings.Join(w[2:], "")
		}
		switch w[0] {
		case "queue":
			add("queues", `"name": %q, "durable": true%s`, w[1], arguments())
		case "bind":
			add("bindings", `"source": %q, "destination": %q, "destination_type": "queue", "routing_key": %q`, w[1], w[2], w[3])
		case "link":
			add("bindings", `"source": %q, "destination": %q, "destination_type": "exchange", "routing_key": %q`, w[1], w[2], w[3])
		case "policy":
			add("policies", `"name": %q, "pattern": %q, "apply-to": "queues", "definition": %s`, w[1], w[2], strings.Join(w[3:], ""))
		default:
			add("exchanges", `"name": %q, "type": %q, "durable": true%s`, w[1], w[0], arguments())
		}
	}
	text := `{"rabbitmq_definition_format": "single_virtual_host"`
	for name, items := range sections {
		text += fmt.Sprintf(",\n%q: [%s]", name, strings.Join(items, ",\n"))
	}
	return []*adminv1.DefinitionFile{{Name: "topology.json", Content: []byte(text + "}")}}
}

type applyRequest = adminv1.ApplyDefinitionsRequest

func (a applying) try(r *applyRequest, lines ...string) (*adminv1.DefinitionPlan, error) {
	r.Vhost, r.Files = "/", topologyFile(lines...)
	answer, err := a.Nodes[0].Admin().ApplyDefinitions(a.t.Context(), r)
	return answer.GetPlan(), err
}

func (a applying) apply(r *applyRequest, lines ...string) *adminv1.DefinitionPlan {
	a.t.Helper()
	plan, err := a.try(r, lines...)
	must(a.t, err)
	return plan
}

// refuses checks that a file is refused with a code and a text, and changes nothing.
func (a applying) refuses(code codes.Code, text string, r *applyRequest, lines ...string) {
	a.t.Helper()
	before := a.export()
	_, err := a.try(r, lines...)
	wantCode(a.t, err, code)
	if !strings.Contains(err.Error(), text) {
		a.t.Errorf("got %v, want %q", err, text)
	}
	if after := a.export(); after != before {
		a.t.Errorf("a refused file has changed\n%s\ninto\n%s", before, after)
	}
}

func (a applying) export() string {
	r, err := a.Nodes[0].Admin().ExportDefinitions(a.t.Context(), &adminv1.ExportDefinitionsRequest{})
	must(a.t, err)
	return string(r.GetDefinitions())
}

func (a applying) state() *meta.State { return a.Nodes[0].Broker().State() }

// channel returns a channel with confirms to the last node.
func (a applying) channel() *amqp.Channel {
	conn, err := a.DialAMQP(a.Nodes[len(a.Nodes)-1].URL())
	must(a.t, err)
	a.t.Cleanup(func() { _ = conn.Close() })
	ch, err := conn.Channel()
	must(a.t, err)
	must(a.t, ch.Confirm(false))
	return ch
}

func (a applying) publish(ch *amqp.Channel, exchange, key string) bool {
	confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent})
	if err != nil || !confirm.Wait() {
		a.t.Errorf("a publish was not confirmed: %v", err)
		return false
	}
	return true
}

// publishAlways publishes at intervals until stop, which returns the number of confirmed messages.
func (a applying) publishAlways(exchange, key string, pause time.Duration) (stop func() uint64) {
	var sent uint64
	var done atomic.Bool
	var publisher sync.WaitGroup
	ch := a.channel()
	publisher.Go(func() {
		for !done.Load() && a.publish(ch, exchange, key) {
			sent++
			time.Sleep(pause)
		}
	})
	return func() uint64 {
		done.Store(true)
		publisher.Wait()
		return sent
	}
}

func (a applying) fill(queue string, n int) {
	ch := a.channel()
	for range n {
		a.publish(ch, "", queue)
	}
}

func (a applying) held(queues ...string) (n uint64) {
	for _, name := range queues {
		r, err := a.Nodes[0].Admin().GetQueue(a.t.Context(), &adminv1.GetQueueRequest{Vhost: "/", Name: name})
		must(a.t, err)
		n += r.GetQueue().GetMessagesReady()
	}
	return n
}

func (a applying) holds(want uint64, queues ...string) {
	a.t.Helper()
	for range 100 {
		if a.held(queues...) == want {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	a.t.Errorf("%v hold %d messages, want %d", queues, a.held(queues...), want)
}

// The file also replaces the former dead-letter exchange, and makes the route a chain.
func TestLimitWaitsForItsDeadLetterRoute(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, kind string
		release    meta.Release
		alter      bool
	}{
		{"a policy", "classic", meta.NewestRelease, false},
		{"a policy for a quorum queue", "quorum", meta.NewestRelease, false},
		{"arguments", "classic", meta.NewestRelease, true},
		{"during an upgrade", "quorum", meta.Release07, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			appliesAfter(t, c.release, 3, func(t *testing.T, a applying) {
				orders := fmt.Sprintf(`queue orders {"x-queue-type":%q}`, c.kind)
				a.apply(&applyRequest{}, orders, "fanout former", `policy cap ^orders$ {"dead-letter-exchange":"former"}`)
				a.fill("orders", 50)
				file := []string{"fanout dlx", "fanout onward", "queue dead", "link dlx onward", "bind onward dead"}
				if c.alter {
					file = append(file, `queue orders {"x-queue-type":"classic","x-max-length":10,"x-dead-letter-exchange":"dlx"}`)
				} else {
					file = append(file, orders, `policy cap ^orders$ {"max-length":10,"dead-letter-exchange":"dlx"}`)
				}
				plan := a.apply(&applyRequest{Prune: true, Alter: c.alter}, file...)
				a.holds(10, "orders")
				a.holds(40, "dead")
				if inSteps := plan.GetStepwise() != ""; inSteps != (c.release != meta.NewestRelease) {
					t.Errorf("stepwise: %q", plan.GetStepwise())
				}
				if got := a.state().OldestReader(); got != c.release {
					t.Errorf("the oldest release that reads the data is %s, want %s", got, c.release)
				}
			})
		})
	}
}

// Messages expire all the time, while files replace their dead-letter exchange and move their binding.
func TestEachMessageTakesOneRoute(t *testing.T) {
	applies(t, 3, func(t *testing.T, a applying) {
		file := func(side string) []string {
			return []string{"direct shop", "queue blue", "queue green", "queue passing", "queue dead",
				"bind shop " + side + " order", "bind shop passing order", "fanout dlx-" + side, "bind dlx-" + side + " dead",
				fmt.Sprintf(`policy ttl ^passing$ {"message-ttl":1,"dead-letter-exchange":"dlx-%s"}`, side)}
		}
		a.apply(&applyRequest{}, file("blue")...)
		stop := a.publishAlways("shop", "order", 200*time.Microsecond)
		for _, side := range slices.Repeat([]string{"green", "blue"}, 5) {
			a.apply(&applyRequest{Prune: true}, file(side)...)
			time.Sleep(5 * time.Millisecond)
		}
		sent := stop()
		if a.held("blue") == 0 || a.held("green") == 0 {
			t.Errorf("%d orders did not reach both queues", sent)
		}
		a.holds(sent, "blue", "green")
		a.holds(sent, "dead")
	})
}

// watchStates calls visit for each state of the first node. Its links and watches get no more changes.
func (a applying) watchStates(visit func(*meta.State)) {
	a.Nodes[0].Broker().OnChange(func(s *meta.State, _ []meta.Change) { visit(s) })
}

func manyBindings(n int, key string) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprintf("bind amq.direct many %s-%d", key, i))
	}
	return append(lines, "queue many")
}

func TestLargeFileIsOneChange(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		n := testwait.Size(1500, 10_000)
		a.apply(&applyRequest{}, manyBindings(n/2, "old")...)
		a.watchStates(func(s *meta.State) {
			if s.NumBindings() != n/2 {
				t.Errorf("a state has %d bindings, want %d", s.NumBindings(), n/2)
			}
		})
		plan := a.apply(&applyRequest{Prune: true}, manyBindings(n/2, "new")...)
		if changed := plan.GetCreates() + plan.GetDeletes(); changed != uint64(n) || plan.GetStepwise() != "" {
			t.Errorf("%d changes, stepwise: %q", changed, plan.GetStepwise())
		}
		audit, err := a.Nodes[0].Admin().GetAudit(t.Context(), &adminv1.GetAuditRequest{Object: "many", Limit: 10_000})
		must(t, err)
		deletions := slices.DeleteFunc(audit.GetEntries(), func(e *adminv1.AuditEntry) bool { return e.GetAction() != "DeleteBinding" })
		if len(deletions) != n/2 {
			t.Errorf("the audit trail has %d of %d deleted bindings; gaps: %v", len(deletions), n/2, audit.GetGaps())
		}
	})
}

// reaches reports whether all that an exchange of s gets ends in a queue. Its exchanges are fanouts.
func reaches(s *meta.State, exchange string) (some bool) {
	for b := range s.BindingsFrom("/", exchange) {
		if b.DestinationKind == meta.ToExchange && !reaches(s, b.Destination) {
			return false
		}
		some = true
	}
	return some
}

// The names are such that the order of the file, and that of the metadata, are both wrong.
func TestStepsKeepEveryRouteComplete(t *testing.T) {
	t.Parallel()
	old := []string{"fanout in", "fanout x1", "fanout x2", "queue old", "link in x2", "link x2 x1", "bind x1 old",
		`policy shield ^old$ {"max-length":1000},"priority":5`, `policy tight ^old$ {"max-length":1},"priority":1`}
	next := []string{"fanout in", "fanout a", "fanout b", "fanout dlx", `queue new {"x-max-length":5,"x-dead-letter-exchange":"dlx"}`,
		"queue dead", "queue old", "link in a", "link a b", "bind b new", "bind dlx dead",
		`policy low ^old$ {"max-length":2},"priority":6`, `policy high ^old$ {"max-length":2000},"priority":9`}
	test := func(padding int, why string) func(*testing.T, applying) {
		return func(t *testing.T, a applying) {
			a.apply(&applyRequest{}, old...)
			a.fill("old", 10)
			var states atomic.Int64
			a.watchStates(func(s *meta.State) {
				states.Add(1)
				if !reaches(s, "in") || (s.Queue("/", "new") != nil && !reaches(s, "dlx")) {
					t.Errorf("state %d has an incomplete route", states.Load())
				}
				has := func(name string) bool { return s.Policy("/", name, false) != nil }
				if !has("high") && (has("low") || !has("shield")) {
					t.Errorf("state %d leaves a queue to a policy of low priority", states.Load())
				}
			})
			file := slices.Concat(next[:8], manyBindings(padding, "k"), next[8:])
			foreseen := a.apply(&applyRequest{Prune: true, DryRun: true}, file...)
			done := a.apply(&applyRequest{Prune: true}, file...)
			if !strings.Contains(foreseen.GetStepwise(), why) || done.GetStepwise() != foreseen.GetStepwise() || states.Load() < 4 {
				t.Errorf("%d states; stepwise: %q, and in the dry run %q", states.Load(), done.GetStepwise(), foreseen.GetStepwise())
			}
			if again := a.apply(&applyRequest{Prune: true, DryRun: true}, file...); len(again.GetSteps()) > 0 {
				t.Errorf("steps are left: %v", again.GetSteps()[0])
			}
			a.holds(10, "old")
		}
	}
	t.Run("during an upgrade", func(t *testing.T) {
		appliesAfter(t, meta.Release07, 1, test(10, "upgrade"))
	})
	t.Run("too many", func(t *testing.T) {
		testwait.Long(t)
		applies(t, 1, test(33_000, "too many"))
	})
}

// With the queue that goes as its only route, a message would miss the alternate exchange and be deleted.
func TestStepsLeaveNoRouteOnlyToADeletedQueue(t *testing.T) {
	appliesAfter(t, meta.Release07, 1, func(t *testing.T, a applying) {
		a.apply(&applyRequest{}, "fanout in", "queue going", "queue kept", "bind in going", "bind in kept")
		var states atomic.Int64
		a.watchStates(func(s *meta.State) {
			states.Add(1)
			if left := slices.Collect(s.BindingsFrom("/", "in")); len(left) == 1 && left[0].Destination == "going" {
				t.Errorf("state %d routes only to the queue that goes", states.Load())
			}
		})
		done := a.apply(&applyRequest{Prune: true}, "fanout in", "fanout spare", "queue kept", "bind spare kept",
			`policy p ^in$ {"alternate-exchange":"spare"}`)
		if done.GetStepwise() == "" || states.Load() < 4 || a.state().Queue("/", "going") != nil {
			t.Errorf("%d states; stepwise: %q", states.Load(), done.GetStepwise())
		}
	})
}

func TestOnlyTheConfirmedPlanIsApplied(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		base := []string{"queue kept", "queue going", `policy p ^kept$ {"max-length":5}`}
		file := []string{"queue kept", "queue new", `policy p ^kept$ {"max-length":6}`}
		for name, meanwhile := range map[string][][]string{
			"another queue would be pruned":  {append(base[:3:3], "queue foreign")},
			"the policy has changed":         {{"queue kept", "queue going", `policy p ^kept$ {"max-length":7}`}},
			"an unchanged queue is gone":     {base[1:]},
			"the queue to delete is another": {{base[0], base[2]}, base},
		} {
			t.Log(name)
			a.apply(&applyRequest{Prune: true}, base...)
			plan := a.apply(&applyRequest{Prune: true, DryRun: true}, file...)
			for _, lines := range meanwhile {
				a.apply(&applyRequest{Prune: true}, lines...)
			}
			a.refuses(codes.Aborted, "nothing was changed", &applyRequest{Prune: true, Fingerprint: plan.GetFingerprint()}, file...)
		}

		// Messages and a client's temporary queue are no part of the plan.
		diff, err := a.Nodes[0].Admin().DiffDefinitions(t.Context(), &adminv1.DiffDefinitionsRequest{Vhost: "/", Prune: true, Files: topologyFile(file...)})
		must(t, err)
		a.fill("going", 1)
		_, err = a.channel().QueueDeclare("", false, true, true, false, nil)
		must(t, err)
		a.apply(&applyRequest{Prune: true, Fingerprint: diff.GetPlan().GetFingerprint()}, file...)
		if a.state().Queue("/", "new") == nil || a.state().Queue("/", "going") != nil {
			t.Error("the confirmed plan was not applied")
		}
	})
}

// The last release made the policy, skipped the dead-letter queue, and reported success.
func TestFileBeyondALimitChangesNothing(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		a.apply(&applyRequest{}, "queue orders")
		a.fill("orders", 5)
		for _, dry := range []bool{true, false} {
			a.refuses(codes.FailedPrecondition, "queue limit in cluster (1) is reached", &applyRequest{DryRun: dry},
				"queue dead", `policy cap ^orders$ {"max-length":1,"dead-letter-exchange":"","dead-letter-routing-key":"dead"}`)
		}
		a.holds(5, "orders")
	}, func(c *config.Config) { c.Bounds.Queues = 1 })
}

// A new queue follows the policies and the default type that the same file brings.
func TestNewQueuesFollowTheirFile(t *testing.T) {
	applies(t, 3, func(t *testing.T, a applying) {
		file := `{"vhosts": [{"name": "v", "default_queue_type": "quorum"}],
			"policies": [{"vhost": "v", "name": "p", "pattern": "", "definition": {"queue-leader-locator": "balanced"}}], "queues": [`
		for i := range 6 {
			file += fmt.Sprintf(`{"vhost": "v", "name": "q%d", "durable": true},`, i)
		}
		file = strings.TrimSuffix(file, ",") + "]}"
		_, err := a.Nodes[1].Admin().ImportDefinitions(t.Context(), &adminv1.ImportDefinitionsRequest{Definitions: []byte(file)})
		must(t, err)
		s := a.state()
		for n := range s.Nodes() {
			if got := s.QueuesPreferring(n.Name); got != 2 {
				t.Errorf("%d quorum queues prefer %s, want 2", got, n.DisplayName)
			}
		}
	})
}

// Nothing but the transaction's entry is left of a node that dies after the commit.
func TestNewQuorumQueueTakesMessagesAtOnce(t *testing.T) {
	applies(t, 3, func(t *testing.T, a applying) {
		a.apply(&applyRequest{}, `queue first {"x-queue-type":"quorum","x-queue-leader-locator":"client-local"}`)
		a.fill("first", 1)
		q := *a.state().Queue("/", "first")
		q.Name = "second"
		bind := meta.Bind{Binding: meta.Binding{VHost: "/", Source: "amq.fanout", Destination: q.Name}}
		_, err := a.Nodes[0].Broker().Cluster().Propose(t.Context(), meta.Transaction{Commands: []meta.Command{meta.DeclareQueue{Queue: q}, bind}})
		must(t, err)
		a.publish(a.channel(), "amq.fanout", "")
	})
}

func TestFileWithAWrongRouteChangesNothing(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		a.apply(&applyRequest{}, "queue old", "bind amq.topic old order.*")
		const moved = "queues: [{name: new}]\nbindings: [{source: amq.topic, destination: new, destination_type: queue, routing_key: order.*}]\n"
		const routes = "expected_routes: [{exchange: amq.topic, routing_key: order.paid, queues: [new]}]"
		const loop = "parameters: [{component: shovel, name: s, value: {src-uri: 'amqp://', src-queue: new, dest-uri: 'amqp://', " +
			"dest-exchange: amq.topic, dest-exchange-key: order.again}}]"
		try := func(file string, prune bool) error {
			_, err := a.Nodes[0].Admin().ApplyDefinitions(t.Context(), &applyRequest{Vhost: "/", Prune: prune,
				Files: []*adminv1.DefinitionFile{{Name: "f.yaml", Content: []byte(file)}}})
			return err
		}
		for file, want := range map[string]string{moved + routes: `"old"`, moved + loop: "feeds itself"} {
			if err := try(file, false); err == nil || !strings.Contains(err.Error(), want) || a.state().Queue("/", "new") != nil {
				t.Errorf("got %v, want %s and no change", err, want)
			}
		}
		must(t, try(moved+routes, true))
	})
}

func TestApplyAltersArguments(t *testing.T) {
	applies(t, 1, func(t *testing.T, a applying) {
		a.apply(&applyRequest{}, `queue q {"x-max-length":100}`, "direct x", "bind x q k")
		a.fill("q", 10)
		file := []string{`queue q {"x-max-length":4}`, `direct x {"alternate-exchange":"amq.fanout"}`, "bind x q k"}
		if plan := a.apply(&applyRequest{}, file...); plan.GetConflicts() != 2 {
			t.Errorf("without alter: %v", plan)
		}
		a.refuses(codes.InvalidArgument, "'x-max-priority' of queue 'q' in vhost '/' cannot change in place", &applyRequest{Alter: true},
			`queue q {"x-max-length":4,"x-max-priority":5}`, "queue other")
		a.refuses(codes.InvalidArgument, "type cannot change in place", &applyRequest{Alter: true}, "topic x", "queue other")
		if plan := a.apply(&applyRequest{Alter: true, DryRun: true}, file...); plan.GetUpdates() != 2 || plan.GetEffects().GetDiscarded() != 6 {
			t.Errorf("the dry run: %v", plan)
		}
		a.holds(10, "q")
		a.apply(&applyRequest{Alter: true}, file...)
		a.holds(4, "q")
		if plan := a.apply(&applyRequest{DryRun: true}, file...); len(plan.GetSteps()) > 0 {
			t.Errorf("afterwards: %v", plan)
		}
	})
}
