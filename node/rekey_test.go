package node_test

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testdir"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestSecretAndCertificatesChange changes cluster.secret and switches cluster.tls on and off, by
// the steps in docs/security.md: node by node, while clients publish by way of those that are up.
// All nodes must find each other after each restart, and what was confirmed is there in the end.
func TestSecretAndCertificatesChange(t *testing.T) {
	testwait.Lengthy(t)
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := newThree(t)
		made, err := certs.Create(certs.Request{Dir: testdir.New(t), Nodes: []string{"n0", "n1", "n2"}, Valid: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		c.channel(t, 0).declare("load", nil)
		ctx, stop := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		confirmed := make([]map[int]bool, 2)
		for p := range confirmed {
			confirmed[p] = make(map[int]bool)
			clients.Go(func() { c.publishOn(ctx, p, confirmed[p]) })
		}
		defer clients.Wait()
		defer stop()

		for _, step := range []struct {
			name string
			edit func(i int, c *config.Cluster)
		}{
			{"new secret", func(_ int, c *config.Cluster) {
				c.FormerSecret, c.Secret = c.Secret, "what comes after the secret of three"
			}},
			{"TLS for those who have it", func(i int, c *config.Cluster) {
				c.FormerSecret = ""
				c.TLS = config.ClusterTLS{CA: made.CA, Cert: made.Nodes[i].Cert, Key: made.Nodes[i].Key, Optional: true}
			}},
			{"TLS for all", func(_ int, c *config.Cluster) { c.TLS.Optional = false }},
			{"TLS for those who want it", func(_ int, c *config.Cluster) { c.TLS.Optional = true }},
			{"no TLS", func(_ int, c *config.Cluster) { c.TLS = config.ClusterTLS{} }},
		} {
			for i := range c.Nodes {
				t.Logf("%s: node %d", step.name, i)
				c.stop(i)
				step.edit(i, &c.Nodes[i].Config.Cluster)
				c.start(i)
				c.AwaitLinks()
			}
		}
		stop()
		clients.Wait()

		got := make(map[string]bool)
		for _, body := range c.channel(t, 1).drain("load") {
			got[body] = true
		}
		for p, list := range confirmed {
			if len(list) == 0 {
				t.Errorf("publisher %d had nothing confirmed", p)
			}
			for n := range list {
				if !got[strconv.Itoa(p)+"/"+strconv.Itoa(n)] {
					t.Errorf("message %d of publisher %d was confirmed and is gone", n, p)
				}
			}
		}
	})
}

// publishOn publishes to the queue load until ctx ends, at another node whenever its own fails, and
// notes what is confirmed.
func (c *three) publishOn(ctx context.Context, publisher int, confirmed map[int]bool) {
	n := 0
	for at := publisher; ctx.Err() == nil; at++ {
		conn, err := c.DialAMQP("amqp://guest:guest@" + c.addr(at%3) + "/")
		if err != nil {
			continue
		}
		ch, err := conn.Channel()
		if err == nil {
			err = ch.Confirm(false)
		}
		for err == nil && ctx.Err() == nil {
			n++
			time.Sleep(5 * time.Millisecond)
			var d *amqp.DeferredConfirmation
			if d, err = ch.PublishWithDeferredConfirm("", "load", false, false, amqp.Publishing{
				DeliveryMode: amqp.Persistent, Body: []byte(strconv.Itoa(publisher) + "/" + strconv.Itoa(n)),
			}); err != nil {
				break
			}
			var ok bool
			if ok, err = d.WaitContext(ctx); ok && err == nil {
				confirmed[n] = true
			}
		}
		_ = conn.Close() // it may be the reason
	}
}
