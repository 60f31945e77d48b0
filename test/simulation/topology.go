package simulation

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testawkward"
)

// The objects of the topology files. Publishers use only the front exchange.
const (
	frontExchange = "front"
	// The queues with these names have no consumer until the end, and a limit in half of the files.
	cappedByPolicy    = "capped-by-policy"
	cappedByArguments = "capped-by-arguments"
	// A guest queue is in a few files, and has no consumer either.
	guestPrefix = "guest-"
	// The name of a dead-letter queue goes on with that of its source. It stays, so that it can be read.
	lettersPrefix = "letters-"
	// markPrefix begins the key of a binding that tells each file from all others.
	markPrefix = "file-"
)

var (
	workQueues   = []string{"w0", "w1", "w2", "w3"}
	cappedQueues = []string{cappedByPolicy, cappedByArguments}
	movingKeys   = []string{"k0", "k1", "k2", "k3", "k4"}
	// topologyKeys are all routing keys. That of a capped queue is its name.
	topologyKeys = slices.Concat(movingKeys, cappedQueues)
)

// A topology is a file for one virtual host. It routes each key to at least one queue.
type topology struct {
	contract.Topology
	number  int
	suffix  string // of the names that no other file has
	file    definitions
	queues  map[string]part // their types
	limits  map[string]int  // of the capped queues, or 0
	guests  []string
	managed bool // it is applied with an owner, and may alter arguments
}

// awkwardSuffixes returns a suffix for each file. All fit behind a prefix, and into JSON.
func awkwardSuffixes(rng *rand.Rand) []string {
	short := func(name string) bool { return len(name) < 100 }
	return testawkward.New(rng).Names(maxFiles, testawkward.UTF8, testawkward.Without("\r\n"), short) // a declaration strips line ends
}

// randomTopology returns a file to follow last, which is nil for the first.
func randomTopology(rng *rand.Rand, last *topology, suffix string, managed bool) *topology {
	t := &topology{suffix: suffix, file: definitions{}, queues: map[string]part{}, limits: map[string]int{}, managed: managed}
	t.Routes = map[string][]string{}
	if last == nil {
		last = &topology{number: -1}
	}
	t.number = last.number + 1
	declare := func(name string, arguments object) {
		t.queues[name] = cmp.Or(last.queues[name], pick(rng, queues...))
		arguments["x-queue-type"] = t.queues[name]
		t.add("queues", object{"name": name, "durable": true, "arguments": arguments})
	}
	for _, name := range sorted(last.queues) {
		if strings.HasPrefix(name, lettersPrefix) {
			declare(name, object{})
		}
	}
	for _, name := range workQueues {
		declare(name, object{})
	}
	t.guests = slices.DeleteFunc(slices.Clone(last.guests), func(string) bool { return rng.IntN(2) == 0 })
	if rng.IntN(2) == 0 {
		t.guests = append(t.guests, t.own(guestPrefix))
	}
	for _, name := range t.guests {
		declare(name, object{})
	}
	for _, name := range cappedQueues {
		t.bind(frontExchange, name, "queue", name)
		t.Routes[name] = []string{name}
		// The first file has no limits, so the later ones meet a backlog, and the first arguments are known.
		if t.number == 0 || rng.IntN(2) == 0 || (name == cappedByArguments && !managed) {
			declare(name, object{})
			continue
		}
		letters := t.own(lettersPrefix + name + "-")
		declare(letters, object{})
		t.exchange(letters, "fanout", object{})
		t.bind(letters, "", "queue", letters)
		t.limits[name] = 1 + rng.IntN(3)
		if name == cappedByArguments {
			declare(name, object{"x-max-length": t.limits[name], "x-dead-letter-exchange": letters})
			continue
		}
		declare(name, object{})
		t.policy(name, "queues", object{"max-length": t.limits[name], "dead-letter-exchange": letters})
	}
	t.routeMovingKeys(rng)
	t.bind(frontExchange, t.own(markPrefix), "queue", workQueues[0])
	t.Objects = t.file.objects()
	return t
}

// routeMovingKeys leads each key to its queues directly, through an inner exchange, or through the
// alternate exchange.
func (t *topology) routeMovingKeys(rng *rand.Rand) {
	some := func(from []string) []string {
		list := []string{pick(rng, from...), pick(rng, from...)}
		slices.Sort(list)
		return slices.Compact(list)
	}
	spare, spareQueues := pick(rng, "spare", t.own("spare-")), some(workQueues)
	t.exchange(spare, "fanout", object{})
	for _, queue := range spareQueues {
		t.bind(spare, "", "queue", queue)
	}
	if t.managed && t.number > 0 && rng.IntN(2) == 0 {
		t.exchange(frontExchange, "direct", object{"alternate-exchange": spare})
	} else {
		t.exchange(frontExchange, "direct", object{})
		t.policy(frontExchange, "exchanges", object{"alternate-exchange": spare})
	}
	inner := []string{"inner", t.own("inner-")}
	for _, name := range inner {
		t.exchange(name, "direct", object{})
	}
	for _, key := range movingKeys {
		source, route := frontExchange, some(slices.Concat(workQueues, t.guests))
		switch rng.IntN(4) {
		case 0:
			t.Routes[key] = spareQueues
			continue
		case 1, 2:
			source, route = pick(rng, inner...), some(workQueues)
			t.bind(frontExchange, key, "exchange", source)
		}
		t.Routes[key] = route
		for _, queue := range route {
			t.bind(source, key, "queue", queue)
		}
	}
}

// omitTypes lets each queue keep its type, or get the default one.
func (t *topology) omitTypes() {
	for _, o := range t.file["queues"] {
		delete(o["arguments"].(object), "x-queue-type")
	}
}

// own returns a name that no earlier file has.
func (t *topology) own(prefix string) string { return prefix + t.suffix }

func (t *topology) add(section string, o object) { t.file[section] = append(t.file[section], o) }

func (t *topology) exchange(name, kind string, arguments object) {
	t.add("exchanges", object{"name": name, "type": kind, "durable": true, "arguments": arguments})
}

func (t *topology) bind(source, key, kind, destination string) {
	t.add("bindings", object{"source": source, "routing_key": key, "destination_type": kind, "destination": destination})
}

func (t *topology) policy(name, applyTo string, keys object) {
	t.add("policies", object{"name": name, "pattern": "^" + name + "$", "apply-to": applyTo, "definition": keys})
}

// objects describes the topology in d. It leaves out the types of queues, which a conversion changes.
func (d definitions) objects() (list []string) {
	settings := func(o object, field string) []byte {
		table := object{}
		all, _ := o[field].(object)
		for key, value := range all {
			if key != "x-queue-type" {
				table[key] = value
			}
		}
		return toJSON(table)
	}
	for _, section := range []string{"queues", "exchanges"} {
		for _, o := range d[section] {
			list = append(list, fmt.Sprintf("%s %s %s", section, o["name"], settings(o, "arguments")))
		}
	}
	for _, o := range d["policies"] {
		list = append(list, fmt.Sprintf("policies %s %s", o["name"], settings(o, "definition")))
	}
	for _, o := range d["bindings"] {
		list = append(list, fmt.Sprintf("bindings %s %s %s %s", o["source"], o["routing_key"], o["destination_type"], o["destination"]))
	}
	slices.Sort(list)
	return list
}

// ownedBy returns the objects of an export that have this owner.
func (d definitions) ownedBy(owner string) definitions {
	owned := definitions{}
	for section, list := range d {
		owned[section] = slices.DeleteFunc(slices.Clone(list), func(o object) bool { return o["brokerd_owner"] != owner })
	}
	return owned
}

// parseExport returns the topology in an export.
func parseExport(export []byte) (definitions, error) {
	var d struct{ Queues, Exchanges, Policies, Bindings []object }
	err := json.Unmarshal(export, &d)
	return definitions{"queues": d.Queues, "exchanges": d.Exchanges, "policies": d.Policies, "bindings": d.Bindings}, err
}
