package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// incident makes a cluster offer commands, pastes them, and checks their effect.
type incident struct {
	name   string
	play   func(*desk)
	offers string // the kinds that it pastes; see sourceOffer.kind
}

func (i incident) kinds() []string { return strings.Split(i.offers, ", ") }

var incidents = []incident{
	{"lost binding", lostBinding, "bindings declare, bindings list, route explain"},
	{"dead letters", restingLetters, "queues peek, queues redrive"},
	{"retry loops", retryLoops, "queues peek"},
	{"held queue", heldQueue, "queues resume, queues show, queues groups, queues groups --oldest, consumers list"},
	{"bad clients", badClients, "connections close, policies effective, logs, listeners"},
	{"refused arguments", refusedArguments, "queues alter, exchanges alter"},
	{"lost messages", lostMessages, "undo restore, undo list --all-vhosts, losses, audit"},
	{"misspelt key", misspeltKey, "undo restore --routing-key"},
	{"stream", neglectedStream, "streams status, streams delete-offset"},
	{"vhost", vhostSettings, "vhosts set, vhosts set --merge-policies=false"},
	{"backups", brokenBackups, "backup forget, doctor, parameters delete --global, backup restore, definitions diff"},
	{"stopped node", stoppedNode, "nodes start, definitions export"},
	{"upgrade", heldUpgrade, "upgrade plan, upgrade hold --off, upgrade finish"},
	{"three nodes", threeNodes, "exchanges convert, queues transfer-leadership, cluster rebalance --unpin, nodes drain, nodes resume"},
	{"lost node", lostNode, "cluster remove"},
	{"lost volume", lostVolume, "cluster remove --force"},
	{"lost majority", lostMajority, "cluster remove --force --yes, queues recover"},
	{"migration", migration, "shovels enable, federation enable, parameters list, migrate status, migrate finish, migrate abort --force"},
	{"trial", trial, "migrate trial status, migrate trial stop, migrate trial stop --force, migrate trial clear"},
	{"lost primary", lostPrimary, "standby status, standby promote --force, standby rescue, standby follow, standby switchover, standby detach"},
	{"primary goes back", primaryGoesBack, "standby hand-back"},
}

// TestOffers pastes each kind of offer into a shell. TestOffersAreBuiltAndTested keeps it complete.
func TestOffers(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	for _, mode := range []string{"brokerd", "rabbitmq"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			stranger := newDesk(t, mode == "rabbitmq").start()
			for _, i := range incidents {
				t.Run(i.name, func(t *testing.T) {
					t.Parallel()
					d := newDesk(t, stranger.rabbitMode)
					d.stranger = stranger
					i.play(d)
					for _, kind := range i.kinds() {
						if !slices.Contains(d.pasted, kind) {
							t.Errorf("%q was not pasted", kind)
						}
					}
				})
			}
		})
	}
}

// TestOffersWithoutACluster pastes those that show help, or only read.
func TestOffersWithoutACluster(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	offers, _ := readOffers(t, checkout())
	wants := map[string]string{}
	for _, o := range offers {
		switch o.maker {
		case "Help":
			wants[o.verb+" --help"] = "Usage:\n  brokerctl " + o.verb
		case "Anywhere":
			wants[o.kind()] = ""
		}
	}
	n := newDesk(t, false).start()
	for line, want := range wants {
		if r := n.enter(n, "brokerctl "+line); r.code != 0 || !strings.Contains(r.out, want) {
			t.Errorf("%s: got %+v, want %q", line, r, want)
		}
	}
}

func TestFlagsOfOffers(t *testing.T) {
	t.Parallel()
	n := newDesk(t, false).start()
	n.do("users set-tags guest management")
	id := n.Broker().ClusterID()
	for _, test := range []struct {
		line string
		code int
		want string
	}{
		{"queues declare a --cluster-id " + id, 0, `"a"`},
		{"queues declare b --cluster-id another-one", client.ExitConfig, id[:8]},
		{"queues declare b --cluster-id " + id[:1], client.ExitUsage, "at least"},
		{"queues declare b --cluster-id=", client.ExitUsage, "at least"},
		{"queues show b", client.ExitNotThere, ""},
		{"queues declare %41", 0, `"%41"`},
		{"queues declare %41 --escaped", 0, `"A"`},
		{"queues declare 5% --escaped", client.ExitUsage, "%25"},
		{"queues publish %41 --body --escaped", 0, ""},
		{"queues peek %41", 0, "--escaped"},
	} {
		r := runWith("guest", strings.Fields(test.line+" --user guest --password-file - --address "+n.Config.Admin.Listen)...)
		if r.code != test.code || !strings.Contains(r.out+r.errs, test.want) {
			t.Errorf("%s: got %+v, want exit code %d and %s", test.line, r, test.code, test.want)
		}
	}
}
