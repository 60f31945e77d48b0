package main

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
)

// sample has invented figures, with commas for tabs.
const sample = `# commit 0123abcd
# machine 2 cores (Example)
# time 5
row,title,nodes,broker,version,promise,failure,rate,cpu_us,load_pct,jit_pct,disk_kb,body_kb,fault
twenty,20 await,3,brokerd,,equal,,3368,158,14,0,7,1,
twenty,20 await,3,RabbitMQ,4.2,equal,did not start,
twenty,20 await,3,NATS,2.15,equal,,468,1059,4,0,55,1,
twenty,20 await,3,NATS,2.15,weaker,,4448,286,16,0,0.1,1,
twenty,20 await,3,Kafka,4.4,equal,,122,2790,2,34,35,1,3 messages arrived twice
twenty,20 await,3,RabbitMQ,4.2,equal,,700,2000,4,0,9,1,
small,transient,1,brokerd,,equal,,2000000,0.3,47,0,0,0,
small,transient,1,Kafka,4.4,equal,,2500000,0.15,110,2,0,0,
small,transient,1,Pulsar,,equal,not installed,
durable,pipelined,1,brokerd,,equal,,742273,1.41,61,0,0.01,1,
durable,pipelined,1,Kafka,4.4,equal,,141531,4.76,33,9,1.08,1,
durable,pipelined,1,Pulsar,,equal,not installed,
large,1 MB,1,brokerd,,equal,no end,
large,1 MB,1,Kafka,4.4,equal,,242,3085,29,0,1021,1000,
`

func parseSample(t *testing.T) *figures {
	t.Helper()
	f, err := parse(strings.ReplaceAll(sample, ",", "\t"))
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestComparison(t *testing.T) {
	t.Parallel()
	want := strings.ReplaceAll(`Commit '0123abcd' on 2 cores (Example), which also run the load generator.
One run with 'TIME=5', RabbitMQ 4.2, NATS 2.15, Kafka 4.4.

| three nodes | brokerd | RabbitMQ | NATS | Kafka | weaker promise |
| --- | --- | --- | --- | --- | --- |
| 'twenty': 20 await | 3,400 (160) | 700 (2,000) | 470 (1,100) | 120† (2,800) | NATS 4,400 |

| one node | brokerd | Kafka | Pulsar | weaker promise |
| --- | --- | --- | --- | --- |
| 'small': transient | 2,000,000 (0.30) | 2,500,000‡ (0.15) | none | - |
| 'durable': pipelined | 740,000° (1.4) | 140,000 (4.8) | none | - |
| 'large': 1 MB | none | 240 (3,100) | - | - |

- ° `+marks[0].meaning+`
- † `+marks[1].meaning+`
- ‡ `+marks[2].meaning+`
- At equal promises brokerd has the highest rate in 2 of 4 loads; in 1 if weaker promises count.
- Faster than brokerd at an equal promise: 'small' (Kafka, 1.25×).
- Less CPU time at an equal promise: 'small' (Kafka, 0.50×).
- Faster with a weaker promise: 'twenty' (NATS, 1.32×).
- Kafka in 'twenty': 3 messages arrived twice.
- Pulsar in 'small', 'durable': not installed.
- brokerd in 'large': no end.
`, "'", "`")
	if got := comparison(parseSample(t)); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestHeadlineShowsTheFastestEqualPeer(t *testing.T) {
	t.Parallel()
	got := headline(parseSample(t))
	for _, want := range []string{
		"| three nodes: 20 await | 3,400 | 700 | 470 NATS |\n",
		"| one node: transient | 2,000,000 | - | 2,500,000‡ Kafka |\n",
		"- ‡ ",
		"2 of 4 loads",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("there is no %q in\n%s", want, got)
		}
	}
	if strings.Contains(got, "†") {
		t.Errorf("the legend explains a mark that no figure has:\n%s", got)
	}
}

func TestBadFiguresAreRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", sample + "large,1 MB,1,NATS,2.15,equal,,152\n"} {
		if _, err := parse(strings.ReplaceAll(text, ",", "\t")); err == nil {
			t.Errorf("no error for %q", text)
		}
	}
}

func TestFill(t *testing.T) {
	t.Parallel()
	const page = "<!-- a -->\n1\n<!-- end -->\n<!-- b -->\n2\n<!-- end -->\n"
	got, err := fill(page, "a", "3\n")
	if want := strings.Replace(page, "1", "3", 1); got != want || err != nil {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
	if _, err := fill(page, "c", "3\n"); err == nil {
		t.Error("no error for a missing marker")
	}
}

// The pages have their markers, and the tables of the stored figures if there are any.
func TestPagesShowTheStoredFigures(t *testing.T) {
	t.Parallel()
	stored, err := os.ReadFile("../figures.tsv")
	measured := !errors.Is(err, fs.ErrNotExist)
	f := parseSample(t)
	if measured {
		f, err = parse(string(stored))
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, b := range blocks {
		page, err := os.ReadFile("../../../../" + b.page)
		if err != nil {
			t.Fatal(err)
		}
		want, err := fill(string(page), b.marker, b.text(f))
		if err != nil {
			t.Errorf("%s: %v", b.page, err)
		} else if measured && want != string(page) {
			t.Errorf("%s is stale; run test/compare/peers.sh -r", b.page)
		}
	}
}
