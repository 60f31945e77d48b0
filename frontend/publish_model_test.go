package frontend

import (
	"context"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/test/kit/testawkward"
	"github.com/brokerd/brokerd/test/kit/testfront"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

type route struct{ exchange, key string }

// topicRights adds topic permissions to a vhost.
type topicRights struct {
	*testfront.VHost
	denied map[route]bool
}

func (r topicRights) CheckTopicWrite(exchange string, key []byte) error {
	if r.denied[route{exchange, string(key)}] {
		return wire.Errorf(wire.AccessRefused, "topic refused")
	}
	return nil
}

// wildcards gives the same permissions to an external user, whose keys need not all be checked.
type wildcards struct {
	auth.Grants
	denied map[route]bool
}

func (w wildcards) AllowsAllTopics(_ auth.Operation, exchange auth.Resource) bool {
	for to, denied := range w.denied {
		if denied && to.exchange == exchange.Name {
			return false
		}
	}
	return true
}

// askedProvider gives them to a user whose rights are known only once they have been asked for.
type askedProvider struct {
	auth.Provider
	rights topicRights
}

func (askedProvider) PerClient() bool { return false }

func (p askedProvider) Login(context.Context, auth.Credentials) (*auth.Account, error) {
	return &auth.Account{Ask: func(_ context.Context, _ auth.Credentials, q auth.Question) error {
		if q.Kind == "exchange" && p.rights.Denied[q.Name] || p.rights.denied[route{q.Name, q.Key}] {
			return auth.ErrLoginRefused
		}
		return nil
	}}, nil
}

// logIn gives the connection a new user, who has asked for some routes.
func (p askedProvider) logIn(t *testing.T, r *rig, asked ...route) {
	remote := auth.NewRemote(p, auth.RemoteOptions{Timeout: time.Hour, Cache: auth.CacheOptions{TTL: time.Hour}})
	user, err := remote.Login(t.Context(), auth.Credentials{Name: "ann"})
	r.Must(err)
	for _, to := range asked {
		exchange := auth.Resource{Kind: "exchange", Name: to.exchange, VHost: "/"}
		user.Allows(auth.Write, exchange)
		user.Grants.AllowsTopic(auth.Write, exchange, []byte(to.key))
	}
	r.c.setUser(user)
	r.c.Cluster, err = node.Act(t.Context(), user, "/")
	r.Must(err)
}

// TestCachedRoutesAndRights compares a publisher, which caches both, with a model that looks them up for
// each message. Rights and bindings change between the reads.
func TestCachedRoutesAndRights(t *testing.T) {
	random := testwait.Rand(t)
	for round := range 60 {
		// Exchanges and keys have the same names. The model matches keys only by equality.
		names := testawkward.New(random).Names(2, testawkward.NotEmpty, testawkward.Without("*#"))
		draw := func() route { return route{names[random.IntN(2)], names[random.IntN(2)]} }
		r := newRig(t, &testfront.Sink{})
		rights := topicRights{r.VHost, map[route]bool{}}
		r.c.Access = rights
		if round%3 == 1 {
			r.c.setUser(&auth.Identity{Backend: "oauth", Grants: wildcards{denied: rights.denied}})
		}
		r.Exchange(names[0], "topic")
		r.Exchange(names[1], "topic")
		queues, want := map[route]*testfront.TakingQueue{}, map[route]int{}
		pub := r.open(1).pub
		for range 20 {
			switch to := draw(); random.IntN(8) {
			case 0:
				r.Denied[to.exchange] = !r.Denied[to.exchange]
			case 1:
				rights.denied[to] = !rights.denied[to]
			default:
				if queues[to] == nil {
					queues[to], want[to] = &testfront.TakingQueue{}, 0
					name := fmt.Sprint("q", len(queues))
					r.Queue(name, queues[to])
					r.Bind(to.exchange, name, to.key)
				}
			}
			if round%3 == 2 {
				askedProvider{rights: rights}.logIn(t, r, draw(), draw())
			}
			for range 1 + random.IntN(4) {
				to := draw()
				refused := r.Denied[to.exchange] || rights.denied[to]
				r.Must(pub.Route([]byte(to.exchange), []byte(to.key), false))
				r.Must(pub.Properties(0, []byte{0, 0}))
				if err := pub.Finish(); (err != nil) != refused {
					t.Fatalf("round %d, %q: got %v, want a refusal: %v", round, to, err, refused)
				}
				if !refused && queues[to] != nil {
					want[to]++
				}
			}
			pub.Push(false) // ends the read
			got := map[route]int{}
			for to, q := range queues {
				got[to] = q.Messages
			}
			if !maps.Equal(got, want) {
				t.Fatalf("round %d: the queues have %v, want %v", round, got, want)
			}
		}
	}
}
