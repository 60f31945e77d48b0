package brokertest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/definitions"
	"github.com/brokerd/brokerd/internal/freeport"
	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
)

const (
	// patience bounds a start or a stop, even on an overloaded machine.
	patience = 2 * time.Minute
	// journalFileSize is small because a node fills each new file with zeros.
	journalFileSize = 4 << 20
)

// Broker is a running node or cluster. Nodes are numbered from 0.
type Broker struct {
	t       testing.TB
	log     testLog
	members []*member
}

// member is one node. Only running changes after Start.
type member struct {
	addresses map[string]string // by section of the configuration
	cfg       *config.Config
	running   *node.Node // nil while stopped
}

// Start starts a broker, and returns when all its nodes serve clients.
func Start(t testing.TB, opts ...Option) *Broker {
	t.Helper()
	o := options{nodes: 1, settings: map[string]string{
		"log.level": "warn", "store.sync": "os", "cluster.founding_wait": "0", "cluster.secret": rand.Text()}}
	for _, opt := range opts {
		opt(&o)
	}
	b := &Broker{t: t, log: testLog{t: t}}
	b.check(b.configure(o))
	t.Cleanup(func() {
		b.log.close() // the nodes would warn about each other's departure
		b.Stop()
	})
	b.Restart()
	for _, path := range o.definitions {
		b.check(each(b.members[:1], func(ctx context.Context, m *member) error {
			_, err := definitions.Load(ctx, m.running.Broker(), path)
			return err
		}))
	}
	return b
}

// URL returns the AMQP URL of node 0, with the default user and virtual host.
func (b *Broker) URL() string { return b.NodeURL(0) }

// NodeURL is URL for node i. It panics if there is no such node.
func (b *Broker) NodeURL(i int) string { return b.members[i].cfg.AMQPURL(b.Addr(i, "amqp")) }

// Addr returns the host:port of a listener of node i: "amqp", "stream", "mqtt", "stomp",
// "web_amqp", "web_mqtt", "web_stomp", "http" (the management API) or "admin" (gRPC). Addresses
// stay the same across restarts. It panics if there is no such node or listener.
func (b *Broker) Addr(i int, listener string) string {
	address, ok := b.members[i].addresses[listener]
	if !ok {
		panic(fmt.Sprintf("brokertest: there is no listener %q", listener))
	}
	return address
}

// Stop shuts down the given nodes gracefully, or all nodes if none is given. Their clients are
// disconnected, and their data stays. Stopping a stopped node has no effect.
func (b *Broker) Stop(nodes ...int) {
	b.t.Helper()
	b.check(each(b.chosen(nodes), func(ctx context.Context, m *member) error {
		n := m.running
		if n == nil {
			return nil
		}
		m.running = nil
		return n.Shutdown(ctx)
	}))
}

// Restart starts the given nodes again, or all nodes if none is given, and first stops those that
// are running. It returns when they serve clients, which requires a majority of the cluster.
func (b *Broker) Restart(nodes ...int) {
	b.t.Helper()
	chosen, up := b.chosen(nodes), 0
	for _, m := range b.members {
		if m.running != nil || slices.Contains(chosen, m) {
			up++
		}
	}
	if 2*up <= len(b.members) {
		b.t.Fatalf("brokertest: %d of %d nodes are not a majority; restart more of them in one call", up, len(b.members))
	}
	b.Stop(nodes...)
	failed, fail := context.WithCancel(context.Background())
	defer fail()
	b.check(each(chosen, func(ctx context.Context, m *member) (err error) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(failed, cancel)() // or it would wait for the failed node
		log := slog.New(slog.NewTextHandler(&b.log, &slog.HandlerOptions{Level: m.cfg.Log.Level}))
		if m.running, err = node.Start(ctx, m.cfg, log.With("broker", m.cfg.Node.Name)); err != nil {
			fail()
		}
		return err
	}))
}

// chosen returns each of the given nodes once, or all nodes if none is given.
func (b *Broker) chosen(nodes []int) (list []*member) {
	b.t.Helper()
	if len(nodes) == 0 {
		return b.members
	}
	for _, i := range slices.Compact(slices.Sorted(slices.Values(nodes))) {
		if i < 0 || i >= len(b.members) {
			b.t.Fatalf("brokertest: there is no node %d; the nodes are 0 to %d", i, len(b.members)-1)
		}
		list = append(list, b.members[i])
	}
	return list
}

// each calls f for all members concurrently, because starting nodes wait for each other.
func each(members []*member, f func(context.Context, *member) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	errs := make([]error, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		calls.Go(func() {
			if err := f(ctx, m); err != nil {
				errs[i] = fmt.Errorf("%s: %w", m.cfg.Node.Name, err)
			}
		})
	}
	calls.Wait()
	return errors.Join(errs...)
}

func (b *Broker) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatalf("brokertest: %v", err)
	}
}

// configure creates the members, with ports and directories that last until the test ends.
func (b *Broker) configure(o options) error {
	if o.nodes < 1 {
		return fmt.Errorf("a broker needs at least one node, not %d", o.nodes)
	}
	// The path of t.TempDir contains the test's name, and can be too long for a Unix socket.
	dir, err := os.MkdirTemp("", "brokertest")
	if err != nil {
		return err
	}
	b.t.Cleanup(func() { b.check(os.RemoveAll(dir)) })
	sections := append(ports.Sections(), "http", "admin", "cluster")
	free, release, err := freeport.Reserve(o.nodes * len(sections))
	if err != nil {
		return err
	}
	b.t.Cleanup(release)
	var peers []string
	for addresses := range slices.Chunk(free, len(sections)) {
		m := &member{addresses: map[string]string{}}
		for i, section := range sections {
			m.addresses[section] = addresses[i]
		}
		b.members, peers = append(b.members, m), append(peers, m.addresses["cluster"])
	}
	for i, m := range b.members {
		name := fmt.Sprint("node", i)
		assigned := map[string]string{"node.name": name, "data_dir": filepath.Join(dir, name), "cluster.initial": strings.Join(peers, ",")}
		for section, address := range m.addresses {
			assigned[section+".listen"] = address
		}
		if m.cfg, err = nodeConfig(assigned, o.settings); err != nil {
			return err
		}
	}
	return nil
}

// nodeConfig combines the settings that Start assigns with those that a test may choose.
func nodeConfig(assigned, chosen map[string]string) (*config.Config, error) {
	all := maps.Clone(chosen)
	for key, value := range assigned {
		if _, ok := chosen[key]; ok {
			return nil, fmt.Errorf("the setting %q cannot be changed", key)
		}
		all[key] = value
	}
	source := config.Source{Origin: config.FromFlag, Name: "WithSetting"}
	presets := config.Presets{}
	for key, value := range all {
		presets[key] = config.Preset{Value: value, Source: source}
	}
	cfg, err := presets.Config()
	if err != nil {
		return nil, err
	}
	for key := range chosen {
		if cfg.Source(key) != source {
			return nil, fmt.Errorf("there is no setting %q", key)
		}
	}
	cfg.Machine.JournalFileSize, cfg.Machine.Disposable = journalFileSize, true
	return cfg, nil
}
