package conformance

import (
	"log/slog"
	"os"
	"testing"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

// nodeSpec is a node in this process, and what is special about it.
type nodeSpec struct {
	name   string
	adjust func(*config.Config) // nil for the usual settings
	// quorum gives the node quorum queues: those that are declared with a name and without a type,
	// see run.request.
	quorum bool
	// realTime is for cases that restart the node, or need the memory of the process.
	realTime bool
	node     *node.Node
	dir      string
	at       target
}

// start starts the node, with the data of the last time if there was one.
func (s *nodeSpec) start() (*target, error) {
	if s.dir == "" {
		dir, err := os.MkdirTemp("", "conformance")
		if err != nil {
			return nil, err
		}
		s.dir = dir
	}
	cfg := testnode.Config(s.dir, testcluster.Patient, s.configure)
	n, err := testnode.Open(node.Start, cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	s.node = n
	s.at = s.target(n, cfg)
	return &s.at, nil
}

// simulate starts another such node inside testcluster.Run. It ends with the test.
func (s *nodeSpec) simulate(t *testing.T) *target {
	n := testcluster.StartOne(t, s.configure)
	return new(s.target(n.Node(), n.Config))
}

func (s *nodeSpec) configure(cfg *config.Config) {
	if s.adjust != nil {
		s.adjust(cfg)
	}
	if s.quorum {
		cfg.Queue.DefaultType = config.Quorum
	}
}

func (s *nodeSpec) target(n *node.Node, cfg *config.Config) target {
	return target{
		addr: n.Addrs()[0], user: cfg.DefaultUser, password: cfg.DefaultPass, vhost: cfg.DefaultVHost,
		channelMax: cfg.AMQP.ChannelMax, frameMax: cfg.AMQP.FrameMax, broker: n.Broker(), node: s, quorum: s.quorum,
	}
}

// halt shuts the node down and keeps its data.
func (s *nodeSpec) halt() error {
	err := testnode.Close(s.node)
	s.node = nil
	return err
}

// stop ends the node, and its data with it.
func (s *nodeSpec) stop() error {
	var err error
	if s.node != nil {
		err = s.halt()
	}
	if err2 := os.RemoveAll(s.dir); err == nil {
		err = err2
	}
	s.dir = ""
	return err
}
