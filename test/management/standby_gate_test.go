package management

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestReturningPrimaryRunsNoTimer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const ttl = 10 * time.Second
		a, b := startPair(t)
		a.delaying("due", true)
		a.publish("due", "", "m", amqp.Publishing{Headers: amqp.Table{"x-delay": ttl.Milliseconds()}})
		for _, kind := range queueTypes {
			withOne(expiringTo("due", ttl))(a, kind, kind)
		}
		b.awaitCopy()
		a.Nodes[0].Kill()
		b.promote()
		time.Sleep(ttl)
		b.expect("due", "m", "m", "m")

		a.Nodes[0].SlowDisk(50 * time.Millisecond) // so that it takes a while to store its new role
		a.must(a.StartAll())
		r, err := a.pair.RescueMessages(a.ctx, &adminv1.RescueMessagesRequest{})
		a.must(err)
		a.equal("rescued messages", r.GetMessages(), 0)
	})
}

// A node waits at the gate as a member whose queues do not run yet.
func TestNodeAtTheGateLosesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 3), startSite(t, 1)
		last := a.Nodes[2]
		withOne(nil)(a, "q", "classic")
		a.ok(a.admin.MoveQueue(a.ctx, &adminv1.MoveQueueRequest{Vhost: "/", Name: "q", Node: last.Name}))
		b.follow(a)
		between(a, b, (*testnet.Proxy).Stall)
		a.must(last.Stop())
		id, started := a.state().Queue("/", "q").Leader, make(chan error, 1)
		go func() { started <- last.Start() }()
		testwait.Until(t, "the new run", func() bool { return !a.state().Node(id).Ended })
		time.Sleep(time.Second)
		a.equal("the node has passed the gate", last.Running(), false)
		a.put("q", "meanwhile")
		a.must(<-started)
		a.expect("q", "m", "meanwhile")
	})
}

func expiringTo(queue string, ttl time.Duration) amqp.Table {
	return amqp.Table{"x-message-ttl": ttl.Milliseconds(), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
}

// loading gives a node a definitions file. Its version is the limit of the queue "orders".
func loading(t *testing.T, version int) func(*config.Config) {
	path := filepath.Join(testdir.New(t), "definitions.json")
	testmust.Succeed(t, os.WriteFile(path, fmt.Appendf(nil, `{
"vhosts": [{"name": "v"}, {"name": "w"}],
"users": [{"name": "leaver", "password": "old", "tags": []}],
"policies": [{"vhost": "/", "name": "cap", "pattern": "^orders$", "apply-to": "queues", "definition": {"max-length": %d}}],
"queues": [{"vhost": "/", "name": "orders", "durable": true}, {"vhost": "/", "name": "replies", "durable": false}],
"exchanges": [{"vhost": "/", "name": "x", "type": "x-delayed-message", "arguments": {"x-delayed-type": "fanout"}}],
"bindings": [{"vhost": "/", "source": "x", "destination": "orders", "destination_type": "queue", "routing_key": ""}]}`, version), 0o600))
	return func(c *config.Config) { c.Definitions.Load = path }
}

// imported checks whether the file was imported since the last call, and undoes a part of that.
func (s *site) imported(when string, want bool) {
	s.t.Helper()
	has := s.state().User("leaver") != nil
	s.equal("the file was imported "+when, has, want)
	if has {
		s.ok(s.admin.DeleteUser(s.ctx, &adminv1.DeleteUserRequest{Name: "leaver"}))
	}
}

func TestDefinitionsFileRespectsTheRole(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1, loading(t, 1)), startSite(t, 1, loading(t, 2))
		b.put("orders", "own")
		b.cannotFollow("with a message", a.url(), codes.FailedPrecondition)
		b.ok(b.channel().Consume("orders", "c", true, false, false, false, nil))
		settle()
		b.cannotFollow("with a consumer", a.url(), codes.FailedPrecondition)
		b.must(b.channel().Cancel("c", false))
		b.follow(a)
		a.imported("at first", true)
		b.takeOver(a)
		b.expect("replies")
		b.stopAndStart()
		b.imported("although the primary's definitions have replaced it", false)

		loading(t, 3)(a.Nodes[0].Config)
		loading(t, 3)(b.Nodes[0].Config)
		b.stopAndStart()
		b.imported("after a change", true)
		a.takeOver(b)
		a.stopAndStart()
		a.imported("by both sites", false)

		loading(t, 4)(b.Nodes[0].Config)
		b.stopAndStart()
		b.takeOver(a)
		b.imported("by a standby or a switchover", false)
		b.stopAndStart()
		b.imported("at the first start as the primary", true)
	})
}

func TestTransientQueueOfTheFilePrecedesTimers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const ttl = 5 * time.Second
		a, b := startSource(t, 1, loading(t, 1)), startSite(t, 1)
		b.follow(a)
		loading(t, 1)(b.Nodes[0].Config)
		b.stopAndStart()
		b.awaitCopy()
		withOne(expiringTo("replies", ttl))(a, "waiting", "classic")
		b.awaitCopy()
		a.Nodes[0].Kill()
		time.Sleep(ttl)
		b.Nodes[0].SlowDisk(50 * time.Millisecond)
		b.promote()
		b.expect("replies", "m")
	})
}

func shovelling(name string) func(*config.Config) {
	return func(c *config.Config) {
		c.Links.Shovels = append(c.Links.Shovels, config.Shovel{Name: name, Definition: map[string]any{
			"src-uri": "amqp://", "src-queue": name + "-in", "dest-uri": "amqp://", "dest-queue": name + "-out"}})
	}
}

func TestStaticShovelsRespectTheRole(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1, shovelling("east")), startSite(t, 1, shovelling("west"))
		time.Sleep(2 * time.Second)
		b.expect("west-out")
		b.ok(b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{Url: a.url(), OwnAddresses: b.addresses(), Discard: true}))
		b.awaitCopy()
		b.equal("the standby has its own shovel", strings.Contains(b.export(), "west-in"), false)
		b.takeOver(a)
		time.Sleep(5 * time.Second)
		b.put("west-in", "m")
		b.expect("west-out", "m")

		a.awaitCopy()
		b.ok(b.pair.DetachStandby(b.ctx, &adminv1.DetachStandbyRequest{}))
		a.promote()
		shovelling("added")(a.Nodes[0].Config)
		a.stopAndStart()
		for _, name := range []string{"east", "added"} {
			a.equal(name+" is enabled in a rehearsal", a.state().Parameter("/", "shovel", name).Enabled(), false)
		}
	})
}

func TestSwitchoverRevertsNoStaticShovel(t *testing.T) {
	simulate(t, func(t *testing.T) {
		changed, removed := shovelling("changed"), shovelling("removed")
		a, b := startSource(t, 1, changed, removed), startSite(t, 1, changed, removed)
		time.Sleep(2 * time.Second)
		b.ok(b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{Url: a.url(), OwnAddresses: b.addresses(), Discard: true}))
		b.awaitCopy()
		a.must(a.Nodes[0].Stop())
		links := &a.Nodes[0].Config.Links
		links.Shovels = links.Shovels[:1]
		links.Shovels[0].Definition["dest-queue"] = "elsewhere"
		a.must(a.StartAll())
		b.takeOver(a)
		time.Sleep(time.Second)
		b.equal("the removed shovel is back", b.state().Parameter("/", "shovel", "removed") != nil, false)
		b.equal("the change has lasted", strings.Contains(string(b.state().Parameter("/", "shovel", "changed").Value), "elsewhere"), true)
	})
}

func TestFormerPrimaryReturnsWithAnotherFile(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1, loading(t, 1)), startSite(t, 1)
		a.imported("at first", true)
		b.follow(a)
		a.Nodes[0].Kill()
		b.promote()
		loading(t, 2)(a.Nodes[0].Config)
		a.must(a.StartAll())
		a.ok(a.pair.FollowPrimary(a.ctx, &adminv1.FollowPrimaryRequest{Discard: true}))
		a.takeOver(b)
		a.stopAndStart()
		a.imported("at its next start as the primary", true)
	})
}

func TestTransientExchangesFollow(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		from := testcluster.UpgradedFrom(t, meta.Release05)
		a, b := startSource(t, 1, from), startSite(t, 1, from)
		a.delaying("x", false)
		b.follow(a)
		b.takeOver(a)
		a.awaitCopy()
		a.equal("definitions", a.export(), b.export())

		a.runs(meta.Release05) // the primary now leaves them out
		time.Sleep(3 * time.Second)
		a.awaitCopy()
		a.equal("bindings of which the primary says nothing", a.state().NumBindings(), 1)
		a.runs(meta.NewestRelease)
		b.must(b.channel().ExchangeDelete("x", false, false))
		a.awaitCopy()
		a.equal("definitions after a deletion", a.export(), b.export())
	})
}

func TestStandbyGetsEarlyChanges(t *testing.T) {
	for _, release := range []meta.Release{meta.Release05, meta.NewestRelease} {
		t.Run(release.String(), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				from := testcluster.UpgradedFrom(t, meta.Release05)
				a, b := startSource(t, 1, from), startSite(t, 1, from)
				a.ok(a.admin.RestoreBehaviour(a.ctx, &adminv1.RestoreBehaviourRequest{Behaviour: "0.4.0", EarlyChanges: true}))
				b.runs(release)
				b.follow(a)
				b.equal("Ran05", b.state().Ran05(), true)
			})
		})
	}
}
