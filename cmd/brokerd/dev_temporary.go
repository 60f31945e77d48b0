package main

import (
	"context"
	"encoding/json"
	"os"
	"slices"
	"time"

	"github.com/brokerd/brokerd/internal/freeport"
	"github.com/brokerd/brokerd/internal/ports"
	"github.com/brokerd/brokerd/internal/tasks"
	"github.com/brokerd/brokerd/node/config"
)

// prepareTemporary chooses free ports and a new directory. remove frees both.
func (d *dev) prepareTemporary() (remove func() error, err error) {
	sections := append(ports.Sections(), "http", "admin", "cluster")
	free, release, err := freeport.Reserve(len(sections) * d.nodes)
	if err != nil {
		return nil, err
	}
	d.listeners = make(map[string][]string)
	for i, addresses := range slices.Collect(slices.Chunk(free, d.nodes)) {
		d.listeners[sections[i]] = addresses
	}
	if d.dir, err = os.MkdirTemp("", "brokerd-dev"); err != nil {
		release()
		return nil, err
	}
	return func() error {
		release()
		return os.RemoveAll(d.dir)
	}, nil
}

// whileParentRuns returns a context that ends with the parent process, such as a killed test runner.
// That applies only if the output is a pipe or socket: a script that sends it to a file may leave
// the broker to later scripts.
func whileParentRuns(ctx context.Context) context.Context {
	if out, err := os.Stdout.Stat(); err != nil || out.Mode()&(os.ModeNamedPipe|os.ModeSocket) == 0 {
		return ctx
	}
	ctx, cancel := context.WithCancel(ctx)
	parent := os.Getppid()
	go func() {
		defer cancel()
		for os.Getppid() == parent && tasks.Sleep(ctx, 200*time.Millisecond) {
		}
	}()
	return ctx
}

// printJSON prints the one line of a temporary cluster. Its fields are stable; see docs/testing.md.
func (d *dev) printJSON() error {
	cfg, err := config.Load(nil) // for the default user and virtual host
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	var nodes []map[string]any
	for i := range d.nodes {
		n := map[string]any{"name": d.name(i), "pid": d.pids[i], "data_dir": d.dataDir(i), "url": cfg.AMQPURL(d.listeners["amqp"][i])}
		for section, addresses := range d.listeners {
			n[section] = addresses[i]
		}
		nodes = append(nodes, n)
	}
	return json.NewEncoder(d.stdout).Encode(map[string]any{"url": nodes[0]["url"], "management_url": d.pageURL(), "nodes": nodes})
}
