package trial

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/amqp/wire"
	"github.com/brokerd/brokerd/frontend/link"
)

// topology parses words: a queue "q", one that expires "q?", an exchange "x:type", a binding "x>q",
// and an alternate exchange "x|y". Places come before their routes.
func topology(text string) *migrate.Topology {
	t := &migrate.Topology{Places: map[migrate.Place]migrate.Traits{}, Routes: map[migrate.Route]bool{}}
	places := map[string]migrate.Place{}
	for word := range strings.FieldsSeq(text) {
		if i := strings.IndexAny(word, ">|"); i >= 0 {
			t.Routes[migrate.Route{From: places[word[:i]], To: places[word[i+1:]], Alternate: word[i] == '|'}] = true
			continue
		}
		word, fleeting := strings.CutSuffix(word, "?")
		name, kind, isExchange := strings.Cut(word, ":")
		places[name] = migrate.Place{VHost: "/", Name: name, Exchange: isExchange}
		t.Places[places[name]] = migrate.Traits{RoutesAs: kind, Fleeting: fleeting}
	}
	return t
}

func TestJudge(t *testing.T) {
	const (
		unbound   = "x:topic a b"
		bound     = unbound + " x>a"
		hashed    = "x:topic h:x-consistent-hash a b x>h h>a"
		alternate = "x:topic y:fanout a b x|y y>b"
	)
	for _, c := range []struct {
		name                  string
		imported, there, here string // topologies
		gotThere, gotHere     string // the queues that a message to x has reached
		want                  outcome
		says                  string
	}{
		{"untouched", bound, bound, bound, "a", "a", same, ""},
		{"unroutable at both", bound, bound, bound, "", "", same, ""},
		{"unbound here", bound, bound, unbound, "a", "", misrouted, "from 'x' to 'a'"},
		{"bound here", bound, bound, bound + " x>b", "a", "b a", misrouted, "exists only here"},
		{"queue deleted here", bound, bound, "x:topic b", "a", "", misrouted, "'a' does not exist here"},
		{"queue expired here", "x:topic a? x>a", "x:topic a? x>a", "x:topic", "a", "", skipped, ""},
		{"test queue here", bound, bound, bound + " t x>t", "a", "a t", same, ""},
		{"exchange deleted here", bound, bound, "a b", "a", "", refused, "does not exist here"},
		{"other type here", bound, bound, "x:direct a b x>a", "a", "", misrouted, "another type"},
		{"unbound there", bound, unbound, bound, "", "a", skipped, ""},
		{"bound there", bound, bound + " x>b", bound, "a b", "a", skipped, ""},
		{"bound there for a moment", bound, bound, bound, "a b", "a", skipped, ""},
		{"queue deleted there", bound, "x:topic b", bound, "", "a", skipped, ""},
		{"new exchange there", "a b", bound, "a b", "a", "", skipped, ""},
		{"other type there", bound, "x:fanout a b x>a", bound, "a", "", skipped, ""},
		{"temporary queue there", bound, bound, bound, "a t", "a", skipped, ""},
		{"a change there hides none here", bound, bound + " x>b", unbound, "a b t", "", misrouted, "queue 'a'"},
		{"same bindings, other match", bound, bound, bound, "a", "", unexplained, "match differently"},
		{"another hash", hashed + " h>b", hashed + " h>b", hashed + " h>b", "a", "b", same, ""},
		{"unbound from a hash here", hashed + " h>b", hashed + " h>b", hashed, "b", "a", misrouted, "from 'h' to 'b'"},
		{"a hash excuses only its queues", hashed + " x>b", hashed + " x>b", hashed + " x>b", "a b", "a", unexplained, "queue 'b'"},
		{"alternate, bound there", alternate, alternate + " x>a", alternate, "a", "b", skipped, ""},
		{"alternate, temporary queue there", alternate, alternate, alternate, "t", "b", skipped, ""},
		{"alternate, test queue here", alternate, alternate, alternate + " t x>t", "b", "t", skipped, ""},
		{"no alternate here", alternate, alternate, "x:topic y:fanout a b y>b", "b", "", misrouted, "alternate exchange 'y'"},
	} {
		base, here, about := decodeBaseline(newBaseline(topology(c.imported)).encode()), topology(c.here), subject{"/", "x", "key"}
		s := base.compare(about, strings.Fields(c.gotThere), strings.Fields(c.gotHere))
		if _, exists := here.Places[about.source()]; !exists {
			s = base.withoutExchange(about)
		}
		if got, text := newJudge(base, topology(c.there), here).judge(&s); got != c.want || !strings.Contains(text, c.says) {
			t.Errorf("%s: got %v %q, want %v %q", c.name, got, text, c.want, c.says)
		}
	}
}

func TestEachMessageGetsOneOutcome(t *testing.T) {
	first, s := newTally(findings{}), suspect{missing: []string{"a"}}
	first.add(suspect{})
	first.add(s)
	first.add(s)
	surveyed := first.pending()
	first.add(s) // during the survey
	first.settle(&surveyed[0], misrouted, "why")
	saved, _ := first.snapshot()
	f, _ := newTally(saved).snapshot() // after a kill
	want := [outcomes]uint64{same: 1, misrouted: 2, skipped: 1}
	if f.Outcomes != want || f.Replayed != 4 || f.result() != "different" || len(f.NotCovered) != 1 || f.Examples[0].Count != 2 {
		t.Errorf("got %+v, want the outcomes %v, an example, and a word about the skipped message", f, want)
	}
	if got := new(findings).result(); got != "unclear" {
		t.Errorf("a trial without messages is %s", got)
	}
}

func TestMissed(t *testing.T) {
	for name, c := range map[string]struct {
		counters []uint64 // 50 messages are replayed between two
		gap      bool
		want     uint64
	}{
		"late statistics":          {[]uint64{0, 50, 100, 150, 250}, false, 0},
		"a burst before the start": {[]uint64{0, 9050, 9100, 9150, 9200}, false, 0},
		"a known gap":              {[]uint64{0, 50, 100, 150, 250}, true, 50},
		"an unknown gap":           {[]uint64{0, 50, 100, 150, 1200}, false, 1000},
		"a restart of RabbitMQ":    {[]uint64{900, 950, 0, 50}, true, 0},
	} {
		f := findings{HasGaps: c.gap, PeakRate: 10}
		for _, counter := range c.counters {
			f.notePublished(counter)
			f.Replayed += 50
		}
		if got := f.missed(); got != c.want {
			t.Errorf("%s: %d are missed, want %d", name, got, c.want)
		}
	}
}

func TestConfirmP99(t *testing.T) {
	f := findings{}.clone()
	f.noteConfirms(98, 0)
	f.noteConfirms(1, 20*time.Millisecond)
	f.noteConfirms(1, time.Minute)
	if got := f.confirmP99(); got < 20 || got > 22 {
		t.Errorf("got %v ms, want 20 to 22", got)
	}
}

func TestCopyKeepsItsBlindKeys(t *testing.T) {
	headers := wire.Table{}.Set("CC", wire.ArrayValue(wire.String("open")))
	outer := wire.Properties{Headers: wire.Table{}.Set("exchange_name", wire.String("")).
		Set("routing_keys", wire.ArrayValue(wire.String("key"), wire.String("open"), wire.String("blind"))).
		Set("properties", wire.TableValue(wire.Table{}.Set("headers", wire.TableValue(headers))))}
	p, ok := parseCopy(&link.Message{Properties: outer.Append(nil)})
	got, _ := wire.ParseProperties(p.message.Properties)
	if !ok || p.message.RoutingKey != "key" || len(p.routing.Extra) != 2 || !reflect.DeepEqual(texts(got.Headers, "BCC"), []string{"blind"}) {
		t.Errorf("got %+v with %+v", p, got)
	}
	if _, ok := parseCopy(&link.Message{Properties: new(wire.Properties).Append(nil)}); ok {
		t.Error("a message without headers passes for a copy")
	}
}

func TestVerdictNamesAnAlarmHere(t *testing.T) {
	r := record{Findings: findings{Shortfall: 7, PeakRate: 100}}
	r.Findings.noteAlarms(map[string][]string{"a": {"disk"}})
	if v := r.describe(); v.GetCounts().GetMissed() != 7 || !strings.Contains(v.GetNotCovered()[0], "disk alarm") {
		t.Errorf("the verdict is %v", v)
	}
}
