//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
)

// allowed returns the bytes that follow some words in the manual's formula.
func allowed(t *testing.T, words string) float64 {
	page, err := os.ReadFile("../../docs/sizing.md")
	testmust.Succeed(t, err)
	m := regexp.MustCompile(regexp.QuoteMeta(words) + `\D*(\d+) ([KM])iB`).FindStringSubmatch(string(page))
	if m == nil {
		t.Fatalf("docs/sizing.md has no figure for %q", words)
	}
	n, _ := strconv.ParseFloat(m[1], 64) // digits
	return n * map[string]float64{"K": kib, "M": mib}[m[2]]
}

// TestSizingFormula runs unlike loads within the memory that docs/sizing.md allows. They get only a
// quarter of its base, which would otherwise hide a row that is too low.
func TestSizingFormula(t *testing.T) {
	for title, l := range map[string]struct {
		kind                                               string
		connections, consumers, queues, each, length, keys int
	}{
		"many clients":  {kind: "classic", connections: 2000, consumers: 20_000, queues: 200, each: 100, length: 1000},
		"many queues":   {kind: "quorum", connections: 10, consumers: 10, queues: 5000, each: 10, length: 10_000},
		"deep backlogs": {kind: "quorum", connections: 10, consumers: 10, queues: 4, each: 100_000, length: 1000, keys: 400_000},
	} {
		t.Run(title, func(t *testing.T) {
			messages, limit := float64(l.queues*l.each+l.keys), allowed(t, "For each node, allow")/4
			for row, count := range map[string]float64{
				"connection": float64(l.connections), "consumer": float64(l.consumers + l.queues), "queue": float64(l.queues),
				"million waiting": messages / 1e6, "GiB of waiting": float64(l.queues*l.each*l.length) / gib, "million deduplication": float64(l.keys) / 1e6,
			} {
				limit += count * allowed(t, "| "+row)
			}
			operator := tenant{newBroker(t, "--memory-limit", fmt.Sprint(int64(limit))), "guest", testnet.FreeAddress(t)}
			operator.set("http.listen", operator.web)
			operator.start()
			operator.awaitReady()
			defer watchMemory(operator.broker, int64(limit))(title)
			n := operator.create("shop")
			idle := declareMany(t, n.connect(), "idle", 1, nil)[0]
			for range l.connections {
				ch := openChannel(t, n.connect())
				for range l.consumers / l.connections {
					_, err := ch.Consume(idle, "", false, false, false, true, nil)
					testmust.Succeed(t, err)
				}
			}
			unique := declareMany(t, n.connect(), "unique", l.keys/100_000, amqp.Table{"x-queue-type": l.kind,
				"x-message-deduplication": true, "x-deduplication-header": "message_id"})
			if nacks := n.send(unique, 100_000, func(i int) amqp.Publishing { return amqp.Publishing{MessageId: strconv.Itoa(i)} }); nacks > 0 {
				t.Errorf("%d keys are refused", nacks)
			}
			queues := n.queues(l.queues, amqp.Table{"x-queue-type": l.kind})
			fillEvenly(t, n.connect(), queues, l.each, l.length)
			var all sync.WaitGroup
			drainEvenly(t, &all, n.connect(), queues, l.each, l.length)
			if all.Wait(); strings.Contains(n.log(0), "short_of=memory") && !*race {
				t.Error("there was an alarm")
			}
		})
	}
}
