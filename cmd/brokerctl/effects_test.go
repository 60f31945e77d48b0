package main

import (
	"strings"
	"testing"
)

// TestEffects compares what changes announce with what they do.
func TestEffects(t *testing.T) {
	t.Parallel()
	n := newNode(t, "node1")
	check := func(input, line, want string) {
		t.Helper()
		r := runWith(input, n.here(strings.Fields(line))...)
		if got := r.out + "stderr: " + r.errs + "end"; !strings.Contains(got, want) {
			t.Errorf("%s:\n got %s\nwant %s", line, got, want)
		}
	}
	n.csv(t, "queues declare orders --durable")
	n.csv(t, "queues declare dead --durable --argument x-max-length=100")
	for range 10 {
		n.csv(t, "queues publish orders 0123456789")
	}
	depths := func(want string) { n.says(t, "queues list --columns name,messages_ready --output csv", want) }
	depths("orders,10")
	const letters = " --set dead-letter-exchange= --set dead-letter-routing-key="
	for _, step := range [][2]string{
		{"queues convert orders --dry-run", "becomes a quorum queue; will discard a message after 20 failed deliveries"},
		{"queues convert orders --dry-run --type stream", "cannot be converted"},
		{"policies set p ^dead$ --set max-length=200 --dry-run", "change: 0;"},
		{"policies set p ^orders$ --set max-lenght=1 --dry-run", "max-lenght"},
		{"policies set p ^orders$ --set max-length-bytes=35 --dry-run", "discards up to 10 of 10 messages (about 7 if"},
		{"policies set p ^orders$ --set max-length=1 --set overflow=reject-publish --dry-run", "discarded: 0"},
		{"policies set p ^orders$ --set expires=1h --dry-run", "discards up to 10 messages; will be deleted"},
		{"policies set p ^orders$ --set max-length=1 --dry-run" + letters + "daed", "discards 9 of 10 messages; its dead letters reach no queue"},
		{"policies set p ^(orders|dead)$ --set max-length=3 --dry-run" + letters + "dead", "discarded: 4\n"},
		{"policies set p ^orders$ --set max-length=1 --set dead-letter-exchange= --dry-run", "discarded: up to 9\n"},
		{"policies set p ^orders$ --set max-length=1 --set dead-letter-exchange= --dry-run --output csv", ",warning,text,up_to,uncounted\n"},
		{"policies set p ^orders$ --set max-length=1 --set dead-letter-exchange= --dry-run --output json", `"up_to": true`},
		{"policies set retry ^orders$" + letters + "dead", "stderr: end"},
		{"policies set weak ^orders$ --priority=-1 --set history=1h --dry-run", "ignores policy 'weak', because 'retry' comes first"},
		{"policies delete retry --dry-run", `no longer follows policy 'retry'; loses dead-letter-exchange="", dead-letter-routing-key="dead"`},
		{"policies set cap ^orders$ --operator --set max-length=8", "stderr: brokerctl: queue 'orders': gets max-length=8; dead-letters 2 of 10"},
		{"policies effective orders", "drop-head"},
	} {
		check("", step[0], step[1])
	}
	depths("dead,2\norders,8")
	const file = `{"queues": [{"vhost": "/", "name": "orders", "durable": true}],
		"policies": [{"vhost": "/", "name": "a", "pattern": "^orders$", "definition": {"max-length": 3}}]}`
	check(file, "definitions apply - --prune --dry-run", "queue 'dead': is deleted; loses 2 messages for good")
	check(file, "definitions import - --dry-run", "policy 'a' displaces 'retry'")
	check(file, "definitions import -", "gets max-length=3 (was 8); discards 5 of 8 messages; will discard its dead letters")
	depths("dead,2\norders,3")
}
