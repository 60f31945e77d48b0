package differential

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testdoc"
)

const outagesFile = "outages.yaml"

// asset is something that a broker can keep through a fault, or lose.
type asset struct {
	what  string // connection, queue, binding, consumer or message
	name  string
	queue string // empty for the connection of a publisher
	kind  string // of the queue
}

// assets has the traits of each asset, which outages.yaml explains.
type assets map[asset][]string

// outage is a row of outages.yaml.
type outage struct {
	Faults, Queues, If []string
	From               time.Duration
	Loses, Manual      string
}

type outages []outage

func (o outage) excuses(fault string, length time.Duration, a asset, traits []string) bool {
	return slices.Contains(o.Faults, fault) && length >= o.From && o.Loses == a.what && slices.Contains(o.Queues, a.kind) &&
		!slices.ContainsFunc(o.If, func(trait string) bool { return !slices.Contains(traits, trait) })
}

// verdict is the comparison of what two brokers have kept.
type verdict struct {
	lost    []string // what no row excuses
	excused []int    // the number of losses, for each row
}

// judge finds what RabbitMQ has kept through a fault and brokerd has not. It leaves out the
// messages, bindings and consumers of a lost queue.
func (known outages) judge(fault string, length time.Duration, rabbit, brokerd assets) verdict {
	v := verdict{excused: make([]int, len(known))}
	lost := maps.Clone(rabbit)
	maps.DeleteFunc(lost, func(a asset, _ []string) bool { _, kept := brokerd[a]; return kept })
	for a, traits := range lost {
		if _, withQueue := lost[asset{"queue", a.queue, a.queue, a.kind}]; withQueue && a.what != "queue" && a.what != "connection" {
			continue
		}
		if i := slices.IndexFunc(known, func(o outage) bool { return o.excuses(fault, length, a, traits) }); i >= 0 {
			v.excused[i]++
		} else {
			v.lost = append(v.lost, fmt.Sprintf("%s %s %s (%s)", a.queue, a.what, a.name, strings.Join(traits, ", ")))
		}
	}
	slices.Sort(v.lost)
	return v
}

func TestOutagesAreInTheManual(t *testing.T) {
	text := "| fault | from about | queues | brokerd loses |\n| --- | --- | --- | --- |\n"
	for _, o := range readYAML[outages](t, outagesFile) {
		if len(o.If) == 0 || o.From == 0 {
			t.Errorf("the row %q needs both if and from", o.Manual)
		}
		text += fmt.Sprintf("| %s | %.0f s | %s | %s |\n", strings.Join(o.Faults, ", "), o.From.Seconds(), strings.Join(o.Queues, ", "), o.Manual)
	}
	testdoc.Part(t, "../../docs/compatibility.md", outagesFile, text)
}

// TestJudgeFindsLosses takes a loss that the table lists, and changes one circumstance at a time.
func TestJudgeFindsLosses(t *testing.T) {
	type loss struct {
		fault      string
		length     time.Duration
		what, kind string
		traits     []string
	}
	known := readYAML[outages](t, outagesFile)
	listed := loss{"pause", 20 * time.Second, "message", "classic", []string{"sent during", "unconfirmed", "publisher across"}}
	for name, change := range map[string]func(*loss){
		"listed":            func(*loss) {},
		"kill":              func(l *loss) { l.fault = "kill" },
		"one link":          func(l *loss) { l.fault = "cut link" },
		"alarm":             func(l *loss) { l.fault = "disk alarm" },
		"short":             func(l *loss) { l.length = 3 * time.Second },
		"quorum queue":      func(l *loss) { l.kind = "quorum" },
		"sent earlier":      func(l *loss) { l.traits = []string{"sent before", "unconfirmed", "publisher across"} },
		"confirmed":         func(l *loss) { l.traits = []string{"sent during", "publisher across"} },
		"on healthy nodes":  func(l *loss) { l.traits = []string{"sent during", "unconfirmed"} },
		"connection":        func(l *loss) { l.what, l.kind = "connection", "" },
		"binding":           func(l *loss) { l.what, l.traits = "binding", []string{"queue on the node"} },
		"durable queue":     func(l *loss) { l.what, l.traits = "queue", []string{"queue on the node"} },
		"consumer, quorum":  func(l *loss) { l.what, l.kind, l.traits = "consumer", "quorum", []string{"consumer across"} },
		"consumer, healthy": func(l *loss) { l.what, l.traits = "consumer", nil },
	} {
		l := listed
		change(&l)
		one, want := assets{{l.what, "q", "q", l.kind}: l.traits}, 1
		if name == "listed" {
			want = 0
		}
		if got := known.judge(l.fault, l.length, one, assets{}); len(got.lost) != want || slices.Max(got.excused) != 1-want {
			t.Errorf("%s: got %+v, want %d unlisted", name, got, want)
		}
		if got := known.judge(l.fault, l.length, assets{}, one); got.lost != nil {
			t.Errorf("%s: brokerd keeps more than RabbitMQ, and the verdict is %q", name, got.lost)
		}
	}
}
