package main

import (
	"context"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// The commands that bring a queue back: from what undo has kept, and from a backup.
func TestBringBack(t *testing.T) {
	nodes, _ := startNodes(t, "alone")
	n, saved := nodes[0], filepath.Join(t.TempDir(), "saved")
	run := func(line string, code int, want string) string {
		t.Helper()
		r := runWith("", n.here(strings.Fields(line))...)
		if min(r.code, 1) != code || !strings.Contains(r.out+r.errs, want) {
			t.Fatalf("%s: exit code %d, want %q in\n%s%s", line, r.code, want, r.out, r.errs)
		}
		return r.errs
	}
	run("undo default 31D", 1, "up to 30D")
	run("undo default 2d --replay 1h", 0, "the cluster")
	run("undo default 1d", 0, `{"replay":"1h","undo":"1D"}`)
	run("undo default --replay off", 0, `{"replay":"off","undo":"1D"}`)
	run("queues declare orders", 0, "")
	if err := n.channel(t, "/").QueueBind("orders", "new", "amq.direct", false, nil); err != nil {
		t.Fatal(err)
	}
	run("policies effective orders", 0, "1D")
	run("definitions export", 0, "undo-defaults")
	run("queues publish orders socks --persistent", 0, "")
	run("backup create "+saved, 0, "")

	for _, mistake := range []string{"purge", "delete"} {
		_, offer, _ := strings.Cut(run("queues "+mistake+" orders --yes", 0, "to take this back"), "back: brokerctl ")
		run(offer, 0, "restored 1 messages")
	}
	for _, listing := range []string{"losses", "undo list --all-vhosts"} {
		run("queues purge orders --yes", 0, "")
		var offer string
		testwait.Until(t, "the offer of "+listing, func() bool {
			offer = regexp.MustCompile(`undo restore .* purged.*`).FindString(run(listing, 0, ""))
			return offer != ""
		})
		run(offer, 0, "restored 1 messages")
	}
	run("undo restore orders --reason acked,consumed,dropped,overflow,maxlen,dead-letter-unroutable", 0, "restored 0 messages")
	run("undo restore orders --reason unroutable", 1, "reached no queue")
	run("undo restore orders --reason refused", 1, "has refused")
	run("undo restore orders --reason lost", 1, "delivery_limit")
	run("audit --kind purge", 0, "RestoreKept")

	run("undo default --unroutable 1d", 0, `{"keep-unroutable":"1D","replay":"off","undo":"1D"}`)
	run("exchanges show amq.direct", 0, "keep-unroutable")
	if err := n.channel(t, "/").Publish("amq.direct", "nwe", false, false, amqp.Publishing{}); err != nil {
		t.Fatal(err)
	}
	var correction string
	testwait.Until(t, "the offer of the right key", func() bool {
		correction = regexp.MustCompile(`undo restore .* --routing-key new.*`).FindString(run("losses", 0, ""))
		return correction != ""
	})
	run("undo restore amq.direct", 0, "1 messages still reach no queue")
	run(strings.ReplaceAll(correction, "'", "")+" --dry-run", 0, "would restore 1 messages")

	run("undo default off --vhost /", 0, "virtual host")
	run("queues delete orders --yes", 0, "")
	run("undo restore orders", 1, "no queue")
	run("backup restore "+saved+" --queue other", 1, "has no queue")
	run("backup restore "+saved+" --queue orders", 0, "1 queues with 1 messages")
	run("bindings list", 0, "amq.direct")
	run("backup restore "+saved+" --queue orders --as copy", 0, "")
	run("backup restore "+saved+" --queue orders --as copy", 0, "not added again")
	run("queues peek orders", 0, "socks")
	run("queues purge copy --yes", 0, "removed 1 messages")
	run("backup restore "+saved+" --queue orders --as copy", 0, "")
	run("queues peek copy", 0, "socks")

	run("undo default 1d --vhost /", 0, "")
	run("exchanges declare dead --type fanout", 0, "")
	run("queues declare mail --argument x-dead-letter-exchange=dead", 0, "")
	run("queues publish mail letter --persistent", 0, "")
	run("queues delete mail --yes", 0, "")
	run("exchanges delete dead --yes", 0, "")
	for range 2 {
		if errs := run("undo restore mail", 1, "not as promised"); strings.Count(errs, "dead-letter exchange 'dead' is missing") != 1 {
			t.Errorf("the missing exchange is not named once in\n%s", errs)
		}
	}
	run("exchanges declare dead --type fanout", 0, "")
	run("undo restore mail", 0, "restored 0 messages")
	run("queues purge mail --yes", 0, "removed 1 messages")
}

// interrupter ends a command when that prints a text.
type interrupter struct {
	text   string
	cancel func()
}

func (w interrupter) Write(b []byte) (int, error) {
	if strings.Contains(string(b), w.text) {
		w.cancel()
	}
	return len(b), nil
}

func TestUndoSaysWhatItWaitsFor(t *testing.T) {
	testwait.Long(t)
	full := testcluster.StartOne(t, func(cfg *config.Config) { cfg.Store.MinFree = 1 << 50 })
	testwait.Until(t, "the disk alarm", full.Broker().Cluster().DiskAlarm)
	n := &testNode{dir: full.Config.DataDir}
	for _, line := range []string{"undo default 1D", "queues declare orders", "queues delete orders --yes"} {
		n.must(t, strings.Fields(line)...)
	}
	for _, line := range []string{"undo erase orders --yes", "undo restore orders"} {
		ctx, cancel := context.WithCancel(t.Context())
		errs := interrupter{"waiting for the deleted queue", cancel}
		if run(ctx, append([]string{"brokerctl"}, n.here(strings.Fields(line))...), strings.NewReader(""), io.Discard, errs); ctx.Err() == nil {
			t.Errorf("%s has not said %q", line, errs.text)
		}
	}
}
