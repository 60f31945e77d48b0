package management

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// cannotFollow checks that follow is refused, and changes neither role nor definitions.
func (s *site) cannotFollow(what, url string, code codes.Code) {
	s.t.Helper()
	before, definitions := s.status(), s.export()
	s.refused(what, code, s.tryFollow(url))
	time.Sleep(2 * time.Second) // a round would have run
	s.equal(what+": role", s.status().GetRole(), before.GetRole())
	s.equal(what+": partner", s.status().GetPartner(), before.GetPartner())
	s.equal(what+": definitions", s.export(), definitions)
}

func TestFollowIsRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const code = codes.FailedPrecondition
		a, b := startSource(t, 1), startSource(t, 1)
		a.putUser("watcher", password, "monitoring")
		b.cannotFollow("itself", b.url(), code)
		b.cannotFollow("a missing tag", a.urlAs("watcher", password), code)
		b.cannotFollow("a wrong password", a.urlAs(operator, password+"x"), code)
		login, address := operator+":"+password+"@", a.addresses()[0]
		for _, url := range []string{"amqp://" + login + address, login + address, "grpc://" + login, "grpc://" + address, a.url() + "x"} {
			b.cannotFollow(url, url, codes.InvalidArgument)
		}

		b.declare("own", "classic", nil)
		b.put("own", "kept")
		b.cannotFollow("with a queue", a.url(), code)
		b.refused("discard without a role", code, errorOf(b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{Url: a.url(), Discard: true})))
		b.expect("own", "kept")
		b.ok(b.admin.DeleteQueue(b.ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: "own", Forever: true}))
		b.exchange("own", "fanout", nil)
		b.cannotFollow("with an exchange", a.url(), code)
		b.must(b.channel().ExchangeDelete("own", false, false))
		b.define(`{"policies": [{"vhost": "/", "name": "own", "pattern": "q", "apply-to": "queues", "definition": {"max-length": 1}}]}`)
		b.cannotFollow("with a policy", a.url(), code)
		b.ok(b.admin.DeletePolicy(b.ctx, &adminv1.DeletePolicyRequest{Vhost: "/", Name: "own"}))
		b.define(`{"vhosts": [{"name": "own"}]}`)
		b.cannotFollow("with a vhost", a.url(), code)
		b.ok(b.admin.DeleteVHost(b.ctx, &adminv1.DeleteVHostRequest{Name: "own"}))

		old := startSource(t, 1, testcluster.UpgradedFrom(t, meta.Release04))
		b.cannotFollow("an unfinished upgrade there", old.url(), code)
		old.cannotFollow("an unfinished upgrade here", a.url(), code)
		a.equal("the source's role", a.status().GetRole(), unpaired)
		b.follow(a)
	})
}

func TestPairRefuses(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const code = codes.FailedPrecondition
		a, b := startPair(t)
		third := startSource(t, 1)
		third.cannotFollow("a second standby", a.url(), code)
		third.cannotFollow("a standby as the source", b.url(), code)
		b.cannotFollow("another cluster", third.url(), code)
		a.cannotFollow("its own standby", b.url(), code)
		a.admits(true)
		b.admits(false)
		ctx, api := b.ctx, b.admin
		for what, err := range map[string]error{
			"promote without force": errorOf(b.pair.PromoteStandby(ctx, &adminv1.PromoteStandbyRequest{})),
			"purge":                 errorOf(api.PurgeQueue(ctx, &adminv1.PurgeQueueRequest{Vhost: "/", Name: "q"})),
			"get":                   errorOf(api.GetMessages(ctx, &adminv1.GetMessagesRequest{Vhost: "/", Name: "q", Count: 1, AckMode: adminv1.AckMode_ACK_MODE_ACKNOWLEDGE})),
			"delete a queue":        errorOf(api.DeleteQueue(ctx, &adminv1.DeleteQueueRequest{Vhost: "/", Name: "q"})),
			"delete a user":         errorOf(api.DeleteUser(ctx, &adminv1.DeleteUserRequest{Name: "guest"})),
			"import":                errorOf(api.ImportDefinitions(ctx, &adminv1.ImportDefinitionsRequest{Definitions: []byte(`{"vhosts": [{"name": "v"}]}`)})),
		} {
			b.refused(what, code, err)
		}
		b.equal("definitions", b.export(), a.export())
		b.takeOver(a)
		a.admits(false)
		b.admits(true)
		b.expectFlags("q", "old")
	})
}

func TestEmptyClusterAtPrimarysAddressErasesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.must(a.Nodes[0].Stop())
		a.Nodes[0].Config.DataDir = testdir.New(t)
		a.must(a.StartAll())
		a.putUser(operator, password, "administrator")
		time.Sleep(20 * time.Second)
		b.awaitError()
		b.cannotFollow("the new cluster", a.url(), codes.FailedPrecondition)
		b.promote()
		b.expect("q", "old")
		a.admits(true)
	})
}

func TestPasswordChangesAndIsNeverShown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		hidden := func() {
			t.Helper()
			for _, s := range []*site{a, b} {
				audit, err := s.admin.GetAudit(s.ctx, &adminv1.GetAuditRequest{Limit: 10_000})
				s.must(err)
				s.equal("the audit trail has entries", len(audit.GetEntries()) > 0, true)
				parameters, err := s.admin.ListParameters(s.ctx, &adminv1.ListParametersRequest{Global: true})
				s.must(err)
				for what, text := range map[string]string{"status": s.status().String(), "log": s.Log(), "audit trail": audit.String(),
					"export": s.export(), "list of parameters": parameters.String()} {
					if at := strings.Index(text, password); at >= 0 {
						t.Errorf("the %s shows the password after %q", what, text[max(0, at-200):at])
					}
				}
			}
		}
		b.cannotFollow("a bad URL", operator+":"+password+"@"+a.addresses()[0], codes.InvalidArgument)
		a.putUser(operator, password+"-new", "administrator")
		a.proxies[0].Drop()
		b.awaitError()
		hidden()
		b.ok(b.pair.FollowPrimary(b.ctx, &adminv1.FollowPrimaryRequest{Url: "grpc://" + operator + "@" + a.addresses()[0],
			Password: password + "-new", OwnAddresses: b.addresses()}))
		b.awaitCopy()
		b.takeOver(a)
		a.awaitCopy()
		hidden()
	})
}

func TestCallWithoutRequestHoldsUpNoSwitchover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		call, err := a.admin.NewStream(a.ctx, &grpc.StreamDesc{ServerStreams: true}, adminv1.QueueService_RedriveMessages_FullMethodName)
		a.must(err)
		b.takeOver(a)
		a.refused("the call", codes.FailedPrecondition, call.RecvMsg(new(adminv1.RedriveMessagesResponse)))
	})
}

func TestSlowRedriveHoldsUpNoSwitchover(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.declare("target", "quorum", nil)
		a.must(a.channel().QueueBind("target", "", "amq.fanout", false, nil))
		for range 199 {
			a.put("q", "more")
		}
		call, err := a.admin.RedriveMessages(a.ctx, &adminv1.RedriveMessagesRequest{Vhost: "/", Name: "q", Rate: 1, Exchange: new("amq.fanout")})
		a.must(err)
		time.Sleep(3 * time.Second)
		b.takeOver(a)
		for err == nil {
			_, err = call.Recv()
		}
		a.refused("the redrive", codes.FailedPrecondition, err)
		a.equal("some were redriven", b.queue("target").GetMessagesReady() > 0, true)
		a.equal("messages", b.queue("q").GetMessagesReady()+b.queue("target").GetMessagesReady(), uint64(200))
	})
}

func TestPublishAtQuotaHoldsUpNoSwitchover(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.define(`{"parameters": [{"vhost": "/", "component": "vhost-limits", "name": "limits", "value": {"max-publish-bytes-rate": 1}}]}`)
		confirmed := make(chan uint64, 1)
		go func() {
			n := uint64(0)
			for errorOf(a.admin.PublishMessage(a.ctx, &adminv1.PublishMessageRequest{Vhost: "/", RoutingKey: "q", Body: make([]byte, 1000)})) == nil {
				n++
			}
			confirmed <- n
		}()
		time.Sleep(3 * time.Second)
		a.equal("ended publishers", len(confirmed), 0)
		b.takeOver(a)
		a.equal("messages", b.queue("q").GetMessagesReady(), 1+<-confirmed)
	})
}
