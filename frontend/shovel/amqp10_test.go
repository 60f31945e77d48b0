package shovel_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/frontend/link"
	"github.com/brokerd/brokerd/node/config"
)

// over10 adds to k the keys of an end that speaks AMQP 1.0 to this node.
func (s *site) over10(k keys, end, address string) keys {
	k[end+"-protocol"], k[end+"-address"], k[end+"-queue"] = "amqp10", address, nil
	k[end+"-uri"] = "amqp://guest:guest@" + s.Addrs()[0]
	return k
}

func TestAMQP10AckModes(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"on-confirm", "on-publish", "no-ack"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s := start(t)
			s.publish("", "from", numbered(300)...)
			s.set(s.over10(s.over10(keys{"ack-mode": mode, "src-prefetch-count": 7}, "src", "/queues/from"), "dest", "/queues/to"))
			s.must(s.Links().Restart(t.Context(), s.await(link.Running, "").Key)) // repeats nothing
			s.expect(s.consume("to"), 300)
			s.holds("from", 0)
		})
	}
}

func TestAMQP10KeepsWhatIsNotAccepted(t *testing.T) {
	t.Parallel()
	s := start(t)
	s.publish("", "from", numbered(2)...)
	s.set(s.over10(keys{}, "dest", "/queues/small"))
	s.await(link.Failed, "amqp:not-found")
	s.set(s.over10(keys{}, "dest", "/exchanges/amq.fanout"))
	s.await(link.Blocked, "to no queue")
	s.declare("small", amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"})
	s.must(s.ch.QueueBind("small", "", "amq.fanout", false, nil))
	s.await(link.Blocked, "refuses the message")
	s.holds("from", 1)
	s.consume("small")
	s.holds("from", 0)
}

func TestAMQP10LoopbackUsers(t *testing.T) {
	t.Parallel()
	s := start(t, func(c *config.Config) { c.LoopbackUsers = []string{"guest", "inside"} })
	author := s.addUser("pat", ".*")
	s.addUser("inside", ".*")
	for login, refusal := range map[string]string{"guest:guest@": "only an administrator", "inside:hunter2@": "unauthorized"} {
		k := s.over10(keys{}, "src", "/queues/from")
		k["src-uri"] = "amqp://" + login + s.Addrs()[0]
		s.must(s.setAs(author, k))
		s.await(link.Failed, refusal)
		s.set(k)
		s.await(link.Running, "")
	}
}
