package conformance

import (
	"log/slog"
	"os"

	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testnode"
)

// nodeSpec is a node in this process, and what is special about it.
type nodeSpec struct {
	name   string
	adjust func(*config.Config) // nil for the usual settings
	// quorum gives the node quorum queues: those that are declared with a name and without a type,
	// see run.request.
	quorum bool
	node   *node.Node
	dir    string
	at     target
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
	cfg := testnode.Config(s.dir)
	if s.adjust != nil {
		s.adjust(cfg)
	}
	if s.quorum {
		cfg.Queue.DefaultType = config.Quorum
	}
	n, err := testnode.Open(node.Start, cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, err
	}
	s.node = n
	s.at = target{
		addr: n.Addrs()[0], user: cfg.DefaultUser, password: cfg.DefaultPass, vhost: cfg.DefaultVHost,
		channelMax: cfg.AMQP.ChannelMax, frameMax: cfg.AMQP.FrameMax, broker: n.Broker(), node: s, quorum: s.quorum,
	}
	return &s.at, nil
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
