package main

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// tells takes command lines and what each must print on either stream, in turn.
func (n *testNode) tells(t *testing.T, pairs ...string) {
	t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if r := n.script(t, pairs[i]); strings.Count(r.out+r.errs, pairs[i+1]) != 1 {
			t.Errorf("%s: got %+v, want %q once", pairs[i], r, pairs[i+1])
		}
	}
}

func TestRemovalsSayWhatTheyCost(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := newNode(t, "removals")
	n.csv(t, "vhosts create shop")
	n.csv(t, "queues declare orders -p shop")
	n.csv(t, "streams super create sales --partitions 1 -p shop")
	n.csv(t, "exchanges declare later --type x-delayed-message --argument x-delayed-type=fanout -p shop")
	n.csv(t, "bindings declare --source later --destination orders -p shop")
	n.awaitLeaders(t)
	for range 3 {
		n.csv(t, "queues publish orders body -p shop")
		n.csv(t, "queues publish sales-0 body -p shop")
		n.csv(t, "queues publish --exchange later --body body --header x-delay=3600000 -p shop")
	}
	n.tells(t,
		"queues purge orders -p shop --dry-run", "queue 'orders': loses 3 messages for good",
		"queues delete missing -p shop --dry-run", "no queue 'missing'",
		"streams delete orders -p shop --dry-run", "no stream 'orders'",
		"streams super delete sales -p shop --dry-run", "queue 'sales-0': loses 3 messages for good",
		"exchanges delete later -p shop --dry-run", "exchange 'later': loses 3 messages for good",
		"undo default 1h", "1h",
		"queues delete orders -p shop --dry-run", "loses 3 messages, which undo keeps for 1h",
		"queues delete orders -p shop --dry-run --forever", "loses 3 messages for good",
		"vhosts delete shop --dry-run", "messages discarded: 9",
		"queues purge orders -p shop", "removed 3 messages",
		"streams trim sales-0 --before 2 -p shop", "2 messages",
		"losses --output csv --columns name,reason,messages", "sales-0,erased,2",
	)
	n.says(t, "undo erase orders -p shop --dry-run", "loses 3 messages for good")
	n.tells(t,
		"vhosts delete shop --dry-run", "messages discarded: 4",
		"vhosts delete shop", "this has deleted 4 messages",
	)
}

// A new command that deletes something needs a dry run, or a place in one of these lists.
func TestDeletionsHaveADryRun(t *testing.T) {
	t.Parallel()
	deletes := oneOf(`.*:(delete|purge|erase|remove|trim|cancel|recover)`)
	holdsNoMessages := oneOf(`(bindings|config|parameters|users|shovels|federation):delete`)
	namesOneMessage := oneOf(`messages:delete delayed:cancel`)
	eachCommand(func(name string, cmd *cobra.Command) {
		if deletes(name) && !holdsNoMessages(name) && !namesOneMessage(name) && cmd.Flag("dry-run") == nil {
			t.Errorf("%s has no --dry-run", name)
		}
	})
}

func TestTheEndOfADowngradeIsAnnounced(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	const (
		policy  = "policies set p ^q$ --set queue-master-locator=min-masters"
		file    = `{"queues": [{"vhost": "/", "name": "q", "durable": true, "arguments": {"x-max-delivery-rate": "5/s"}}]}`
		warning = "ends the possibility of a downgrade to 0.5.0"
	)
	for _, closing := range []string{policy, "queues declare q --argument x-max-delivery-rate=5/s"} {
		n := upgradedNode(t, meta.Release05)
		silent := func(line string) {
			if r := n.script(t, line); r.code != 0 || strings.Contains(r.errs, "downgrade") {
				t.Errorf("%s: %+v", line, r)
			}
		}
		silent("policies set p ^q$ --set max-length=1")
		if r := runWith(file, n.here(strings.Fields("definitions import - --dry-run"))...); !strings.Contains(r.errs, warning) {
			t.Errorf("the dry run of an import: %+v", r)
		}
		n.tells(t, policy+" --dry-run", warning, closing, warning)
		silent(policy)
	}
}
