package rights

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/amqp/wire10"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	ws "github.com/brokerd/brokerd/amqp/wirestream"
	streamclient "github.com/brokerd/brokerd/amqp/wirestream/client"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/test10"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/teststomp"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func run(t *testing.T, nodes int, test func(*testing.T, *site)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) { test(t, start(t, nodes, stored)) })
}

func TestLongCallEndsWithItsRight(t *testing.T) {
	run(t, 3, func(t *testing.T, s *site) {
		s.queue("q")
		s.Slow(s.Nodes[0], s.Nodes[1], time.Second)
		var err error
		moves := runs(func() {
			_, err = adminv1.NewQueueServiceClient(s.admin).MoveQueue(s.as(operator), &adminv1.MoveQueueRequest{Vhost: "/", Name: "q", Node: s.Nodes[1].Name})
		})
		if time.Sleep(moment); !moves() {
			t.Fatalf("the move has ended early: %v", err)
		}
		runs(func() { _ = s.broker.Admin().SetUserTags(s.ctx, operator, nil) })
		if time.Sleep(time.Second); moves() {
			t.Error("the move goes on")
		} else if status.Code(err) != codes.PermissionDenied {
			t.Errorf("got %v, want a refusal", err)
		}
	})
}

func TestImportMayDemoteItsCaller(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		code := s.http(operator, "POST", "/api/definitions", `{"users": [{"name": "`+operator+`", "password": "new", "tags": []}],
			"queues": [{"vhost": "/", "name": "q", "durable": true}]}`)
		if state := s.broker.State(); code/100 != 2 || len(state.User(operator).Tags) > 0 || state.Queue("/", "q") == nil {
			t.Errorf("status %d, want a complete import", code)
		}
	})
}

func TestDemotedAdministratorNeedsPermissions(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		permit("", "")(s, operator)
		reads := tail(operator)(s, "s")
		time.Sleep(moment)
		before := reads()
		check(s.broker.Admin().SetUserTags(s.ctx, operator, []string{"management"}))
		if time.Sleep(time.Second); !before || reads() {
			t.Errorf("reads before: %v, and afterwards: %v", before, reads())
		}
	})
}

func TestLaggingNodeShowsNothingToADeletedUser(t *testing.T) {
	run(t, 3, func(t *testing.T, s *site) {
		rates := must(adminv1.NewWatchServiceClient(s.admin).WatchRates(s.as(operator), &adminv1.WatchRatesRequest{LocalOnly: true}))
		must(rates.Recv())
		var last time.Time
		watches := runs(func() {
			for _, err := rates.Recv(); err == nil; _, err = rates.Recv() {
				last = time.Now()
			}
		})
		time.Sleep(3 * time.Second) // until all nodes vote
		s.node.HangDisk()
		check(s.broker.Admin().DeleteUser(s.ctx, operator))
		deleted := time.Now()
		if time.Sleep(20 * time.Second); watches() {
			t.Error("the call goes on")
		} else if late := last.Sub(deleted); late > time.Second {
			t.Errorf("the user got an answer %v after the deletion", late)
		}
	})
}

func TestWorkEndsWhenItsNodeLearnsOfTheLoss(t *testing.T) {
	run(t, 3, func(t *testing.T, s *site) {
		receives := table["MQTT clean session"].start(s, "t")
		time.Sleep(3 * time.Second) // until all nodes vote
		before := receives()
		s.Isolate(s.node)
		permitTopics("", "")(s, tenant)
		s.Heal()
		testwait.Until(t, "the change arrives", func() bool { return s.node.Broker().State().TopicPermission(tenant, "/", topics) != nil })
		if time.Sleep(time.Second); !before || receives() {
			t.Errorf("the subscription works before: %v, and afterwards: %v", before, receives())
		}
	})
}

func TestShovelResumesWithItsRight(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		moves := table["shovel from a queue"].start(s, "q")
		for _, tags := range [][]string{{tenant}, nil, {tenant}} {
			check(s.broker.Admin().SetUserTags(s.ctx, tenant, tags))
			if time.Sleep(10 * time.Second); moves() != (tags != nil) {
				t.Fatalf("with the tags %v, the shovel moves: %v", tags, tags == nil)
			}
		}
		if n := must(s.access.PurgeQueue("qout")); n != 3 {
			t.Errorf("%d messages have arrived, want 3", n)
		}
	})
}

func TestDoctorNamesTheLinksOfFormerAdministrators(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		check(s.broker.Admin().SetUserTags(s.ctx, tenant, []string{operator}))
		moves := table["shovel from a queue"].start(s, "q")
		named := func() bool {
			return slices.ContainsFunc(must(s.node.Admin().Diagnose(s.ctx, new(adminv1.DiagnoseRequest))).GetFindings(),
				func(f *adminv1.Finding) bool { return f.GetCheck() == "orphaned_links" })
		}
		before := named()
		check(s.broker.Admin().DeleteUser(s.ctx, tenant))
		if time.Sleep(time.Second); before || !named() || !moves() {
			t.Errorf("named before: %v, and afterwards: %v; moves: %v", before, named(), moves())
		}
	})
}

func TestAdministratorsLinkEndsWithTheUserThatItNames(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		check(s.broker.Admin().SetUserTags(s.ctx, tenant, []string{operator}))
		links := []probe{s.shovel("q", s.tenantURI(), `"src-queue": "`+s.queue("q")+`"`, s.remoteURI()), s.federate("x", "amqp://"+tenant+"@")}
		expect := func(want bool) {
			time.Sleep(time.Second)
			for i, moves := range links {
				if moves() != want {
					t.Errorf("link %d moves: %v", i, !want)
				}
			}
		}
		expect(true)
		check(s.broker.Admin().DeleteUser(s.ctx, tenant))
		expect(false)
	})
}

func TestOnlyAdministratorsChangeLimits(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		for _, r := range [][3]string{
			{"PUT", "/api/vhost-limits/%2F/max-queues", `{"value": 9}`},
			{"PUT", "/api/parameters/vhost-limits/%2F/limits", `{"value": {"max-queues": 99}}`},
			{"DELETE", "/api/parameters/vhost-limits/%2F/limits"},
			{"PUT", "/api/operator-policies/%2F/p", `{"pattern": "", "definition": {"max-length": 9}}`},
			{"DELETE", "/api/operator-policies/%2F/p"},
		} {
			if a, b := s.http(tenant, r[0], r[1], r[2]), s.http(operator, r[0], r[1], r[2]); a != http.StatusUnauthorized || b/100 != 2 {
				t.Errorf("%v: status %d for a policymaker, and %d for an administrator", r, a, b)
			}
		}
	})
}

func TestEveryPasswordCheckIsThrottled(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		const wrong = "wrong"
		users, asTenant := adminv1.NewUserServiceClient(s.admin), s.as(tenant)
		must(users.GetCurrentUser(asTenant, nil)) // a password that has worked never waits
		must(users.GetCurrentUser(s.as(operator), nil))
		s.secrets[tenant] = wrong
		for name, guess := range map[string]func(){
			"0-9-1":    func() { _, _ = s.DialAMQP(s.tenantURI() + s.node.AMQP()) },
			"1.0":      func() { _, _ = test10.Login(s.dial(s.node.AMQP()), "PLAIN", []byte("\x00guest\x00"+wrong)) },
			"MQTT":     func() { _, _ = s.mqtt(mq.Connect{}) },
			"STOMP":    func() { _ = teststomp.New(s.dial(s.node.STOMP())).Login(wrong) },
			"stream":   func() { _, _ = s.streams(tenant, streamclient.Options{}) },
			"HTTP":     func() { s.http(tenant, "GET", "/api/whoami", "") },
			"profiles": func() { s.http(tenant, "GET", "/debug/pprof/", "") },
			"gRPC":     func() { _, _ = users.GetCurrentUser(s.as(tenant), nil) },
			"CheckPassword": func() {
				must(users.CheckPassword(s.as(operator), &adminv1.CheckPasswordRequest{Name: tenant, Password: wrong}))
			},
			"ExplainLogin": func() {
				must(adminv1.NewNodeServiceClient(s.admin).ExplainLogin(s.as(operator), &adminv1.ExplainLoginRequest{Name: tenant, Secret: wrong}))
			},
			"URI of a link": func() {
				_, _ = adminv1.NewParameterServiceClient(s.admin).PutParameter(asTenant, &adminv1.PutParameterRequest{
					Parameter: &adminv1.Parameter{Vhost: "/", Component: "federation-upstream", Name: "u", Value: `{"uri": "amqp://guest:wrong@"}`}})
			},
		} {
			slowed := func() uint64 { _, n := s.broker.Backends().Stats(); return n }
			for i, before := 0, slowed(); slowed() == before; i++ {
				if guess(); i > 2*s.node.Config.Auth.FreeFailures {
					t.Fatalf("%s: %d wrong passwords are not slowed down", name, i)
				}
			}
		}
	})
}

func TestStreamRoutesNeedAPermission(t *testing.T) {
	run(t, 1, func(t *testing.T, s *site) {
		must(s.access.CreateSuperStream("x", []cluster.Partition{{Stream: "x-0", Key: "0"}}, nil))
		c := must(s.streams(tenant, streamclient.Options{}))
		for pattern, want := range map[string]error{"^x$": nil, "^x-0$": nil, "^y$": ws.AccessRefused} {
			must(s.broker.Admin().SetPermission(s.ctx, meta.Permission{User: tenant, VHost: "/", Write: pattern}))
			got := [...]error{c.Do(ws.Partitions, "x"), c.Do(ws.Route, "0", "x"), c.Do(ws.Partitions, "missing")}
			if want := [...]error{want, want, ws.AccessRefused}; got != want {
				t.Errorf("with %s: got %v, want %v", pattern, got, want)
			}
		}
	})
}

func TestStreamAcceptsAnyUserID(t *testing.T) { publishUserIDs(t, ws.OK) }

func TestStreamChecksUserIDIfAsked(t *testing.T) {
	publishUserIDs(t, ws.PreconditionFailed, func(c *config.Config) { c.Stream.CheckUserID = true })
}

// publishUserIDs expects the answer foreign for a message in the name of another user.
func publishUserIDs(t *testing.T, foreign ws.Code, changes ...func(*config.Config)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := start(t, 1, stored, changes...)
		answers := make(chan ws.Code, 1)
		c := must(s.streams(tenant, streamclient.Options{Confirmed: func(uint8, []uint64) { answers <- ws.OK },
			Refused: func(_ uint8, _ uint64, code ws.Code) { answers <- code }}))
		check(c.DeclarePublisher(0, "", s.stream("s")))
		expect := func(user string, want ws.Code) {
			t.Helper()
			m := wire10.AppendData(fmt.Appendf(nil, "\x00\x53\x73\xc0%c\x02\x40\xa0%c%s", 4+len(user), len(user), user), nil)
			check(c.Publish(0, 0, m))
			single := <-answers
			const subBatch = uint8(0x80)
			check(c.Send(ws.Publish, uint8(0), uint32(1), uint64(1), subBatch, uint16(1), uint32(4+len(m)), ws.AppendMessage(nil, m)))
			if batched := <-answers; single != want || batched != want {
				t.Errorf("user-id %q: got %v, and %v in a sub-batch, want %v", user, single, batched, want)
			}
		}
		expect(tenant, ws.OK)
		expect("", ws.OK)
		expect("guest", foreign)
		check(s.broker.Admin().SetUserTags(s.ctx, tenant, []string{"impersonator"}))
		expect("guest", ws.OK)
	})
}
