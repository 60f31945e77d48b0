package upgrade

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/amqp/convert"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/share"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestEveryRowFindsItsObjectsOrSaysWhyNot(t *testing.T) {
	for c, row := range All() {
		switch {
		case row.Name == "" || row.Summary == "" || row.Release.String() == "":
			t.Errorf("change %d needs a name, a summary and a release", c)
		case (row.find == nil) == (row.NoObjects == ""):
			t.Errorf("%s needs either find or NoObjects", row.Name)
		case row.find == nil && !strings.HasSuffix(row.NoObjects, "."):
			t.Errorf("%s: NoObjects must be a sentence for the manual", row.Name)
		}
	}
}

// furnished returns a state with objects that changes affect, and with like ones that they do not.
func furnished(t *testing.T) *meta.State {
	g, err := meta.Open(meta.Options{Dir: t.TempDir(), NodeID: "n1", Bootstrap: true, Logger: slog.New(slog.DiscardHandler)})
	testmust.Succeed(t, err)
	defer func() { testmust.Succeed(t, g.Shutdown(t.Context())) }()
	commit := func(commands ...meta.Command) {
		for _, c := range commands {
			if _, err := g.Propose(t.Context(), c); err != nil {
				t.Fatalf("%+v: %v", c, err)
			}
		}
	}
	queue := func(vhost, name, kind, definition string, args wire.Table) {
		q := meta.Queue{VHost: vhost, Name: name, Type: kind, Durable: true, Arguments: args.Encode()}
		q.Group = map[string]uint64{meta.TypeQuorum: 1, meta.TypeStream: 2}[kind]
		if q.Group == 0 {
			q.Leader = "n1"
		}
		commit(meta.PutVHost{VHost: meta.VHost{Name: vhost}}, meta.DeclareQueue{Queue: q},
			meta.PutPolicy{Policy: meta.Policy{VHost: vhost, Name: name, Pattern: "^" + name + "$", Definition: []byte("{" + definition + "}")}})
	}
	limits := func(vhost, component, name, key string) meta.Command {
		return meta.PutParameter{Parameter: meta.Parameter{VHost: vhost, Component: component, Name: name, Value: []byte(`{"` + key + `": 1}`)}}
	}
	commit(meta.StartNode{Node: "n1"}, meta.StartNode{Node: "n2"},
		meta.DeclareReplicaGroup{Members: []string{"n1"}, Preferred: "n1", Size: 1},
		meta.DeclareReplicaGroup{Members: []string{"n1"}, Preferred: "n1", Size: 1, Streams: true})
	const retries = `"delayed-retry-type": "all", "delayed-retry-min": 5`
	typed := wire.Table{}.Set("x-queue-type", wire.String("quorum"))
	queue("q", "retries", meta.TypeQuorum, retries, typed)
	queue("q", "limited", meta.TypeQuorum, retries+`, "delivery-limit": 3`, typed)
	queue("q", "letters", meta.TypeQuorum, `"dead-letter-exchange": "x"`, typed)
	queue("q", "patient", meta.TypeQuorum, `"consumer-disconnected-timeout": 5`, typed)
	queue("q", "paced", meta.TypeQuorum, `"max-delivery-rate": "1/s"`, typed)
	queue("c", "classic", meta.TypeClassic, retries+`, "dead-letter-exchange": "x"`, nil)
	queue("m", meta.SessionQueue("device", 1), meta.TypeQuorum, "", typed)
	queue("s", "log", meta.TypeStream, `"history": "1D"`, nil)
	queue(meta.ParkingVHost, "parked", meta.TypeQuorum, "", typed.Set(meta.ParkedFor, wire.String("q")))
	commit(meta.PutVHost{VHost: meta.VHost{Name: "x"}})
	for name, group := range map[string]uint64{"single": 0, "copied": 1} {
		commit(meta.DeclareExchange{Exchange: meta.Exchange{VHost: "x", Name: name, Type: "x-delayed-message", Durable: true, Leader: "n1"}, Group: group})
	}
	commit(meta.PutUser{User: meta.User{Name: "root", Tags: []string{"protected"}}}, meta.PutUser{User: meta.User{Name: "app"}},
		limits("", "user-limits", "app", "max-publish-rate"),
		limits("q", "vhost-limits", "limits", "max-stored-bytes"),
		limits("c", "vhost-limits", "limits", "max-queues"))
	return g.State()
}

func TestFindersNameOnlyWhatIsAffected(t *testing.T) {
	var pool share.Pool
	pool.Resize(100)
	(&share.Holding{Pool: &pool, Tenant: "q"}).Set(80)
	(&share.Holding{Pool: &pool, Tenant: "c"}).Set(1)
	s := Survey{State: furnished(t), Policies: policy.Rules{CountsDelayedNacks: true}, Topics: convert.TopicRules{ByKey: true},
		NewPolicies: policy.Rules{DeadLettersNacks: true},
		Pools:       []share.Named{{Pool: &pool}},
		Orphans:     []Orphan{{&meta.Parameter{Component: "shovel", Name: "trial"}, errors.New("gone")}}}
	for c, want := range map[Change]string{
		MQTTKeyMatching:     "vhost m",
		RedriveToQueue:      "queue classic, queue letters",
		QueueWait:           "vhost c",
		LinkAuthors:         "shovel trial",
		DelayedNacks:        "queue retries",
		RecordShares:        "policy log",
		ParkedQuota:         "queue parked",
		WillQuota:           "user app, vhost q",
		MemoryShares:        "vhost q",
		ProtectedUsers:      "user root",
		AMQP10Arguments:     "vhost c, vhost s",
		LetterCounts:        "queue letters",
		LikeRabbitMQ:        "queue letters",
		MildAlarms:          "vhost s",
		DisconnectedTimeout: "queue patient",
		DeliveryRates:       "queue paced",
		SilenceTimeout:      "vhost c",
		ReplicatedDelays:    "exchange single",
	} {
		var names []string
		for _, e := range s.Effects(c) {
			names = append(names, e.Kind+" "+e.Name)
		}
		if got := strings.Join(names, ", "); got != want {
			t.Errorf("%s finds %q, want %q", table[c].Name, got, want)
		}
	}
}
