package backup

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func night(n int) time.Time { return time.Date(2030, 1, 1+n, 3, 0, 0, 0, time.UTC) }

// nightly writes a series. The only queue of each backup was led by the node "a1".
func nightly(t *testing.T, backups []Info) *Series {
	s, err := OpenSeries(withFiles(t))
	testmust.Succeed(t, err)
	for i, info := range backups {
		info.Format, info.Created = formatPlain, night(i)
		description, err := json.Marshal(info)
		testmust.Succeed(t, err)
		f := &files{to: s.Next(night(i))}
		for name, text := range map[string]string{infoFile: string(description), definitionsFile: "{}", queuesFile: `{"epoch": "a1.1.1"}`} {
			testmust.Succeed(t, f.write(name, strings.NewReader(text)))
		}
		testmust.Succeed(t, f.finish(t.Context()))
	}
	return s
}

func TestSeriesKnowsItsClusters(t *testing.T) {
	t.Parallel()
	const refused = -1
	a, b, c := Origin{Cluster: "a", Nodes: []string{"a1"}}, Origin{Cluster: "b"}, Origin{Cluster: "c"}
	good, partial, released := Info{Origin: a, Messages: 9}, Info{Origin: a, Incomplete: true}, Info{Messages: 9}
	empty, used := Info{Origin: b}, Info{Origin: b, Messages: 1}
	restored := Info{Origin: Origin{Cluster: "b", Restored: night(1)}}
	recovered := Info{Origin: Origin{Cluster: "r", Nodes: a.Nodes}}
	for name, test := range map[string]struct {
		backups []Info
		target  Origin
		chosen  int
		kept    []int
	}{
		"one cluster":           {[]Info{good, good, good}, c, 2, []int{2}},
		"rebuilt":               {[]Info{good, good, empty, empty}, b, 1, []int{1, 3}},
		"rebuilt twice":         {[]Info{good, empty}, c, refused, []int{0, 1}},
		"rebuilt and used":      {[]Info{good, used}, b, refused, []int{0, 1}},
		"restored":              {[]Info{good, empty, restored}, c, 2, []int{0, 2}},
		"a drill beside it":     {[]Info{good, good, good, restored}, c, refused, []int{2, 3}},
		"recovered":             {[]Info{good, recovered}, c, 1, []int{1}},
		"upgraded":              {[]Info{released, released, good}, c, 2, []int{2}},
		"upgraded and rebuilt":  {[]Info{released, released, empty}, b, 1, []int{1, 2}},
		"incomplete":            {[]Info{good, good, partial, partial}, c, 1, []int{1, 3}},
		"never complete":        {[]Info{partial, partial}, c, 1, []int{1}},
		"incomplete, then lost": {[]Info{good, partial, empty}, b, 0, []int{0, 1, 2}},
	} {
		s := nightly(t, test.backups)
		got, err := s.Choose(Choice{Full: true, Target: func() (Origin, error) { return test.target, nil }})
		if chosen := slices.Index(s.sources(), got); chosen != test.chosen || errors.Is(err, ErrAmbiguous) != (chosen == refused) {
			t.Errorf("%s: got backup %d and %v, want %d", name, chosen, err, test.chosen)
		}
		testmust.Succeed(t, s.Prune(1, func(string) {}))
		var kept []int
		for i, e := range readEntries(s.sources()) {
			if e.err == nil {
				kept = append(kept, i)
			}
		}
		if !slices.Equal(kept, test.kept) {
			t.Errorf("%s: the backups %v stay, want %v", name, kept, test.kept)
		}
	}
}

func TestSeriesKnowsItsVHosts(t *testing.T) {
	t.Parallel()
	const refused = -1
	of := func(vhost string) Info { return Info{Origin: Origin{Cluster: "a"}, VHost: vhost} }
	full, shop, billing := of(""), of("shop"), of("billing")
	for name, test := range map[string]struct {
		backups         []Info
		forAll, forShop int
		kept            []int // of two
	}{
		"one in between":     {[]Info{full, shop, full}, 2, 2, []int{0, 1, 2}},
		"many at the end":    {[]Info{full, full, shop, shop, shop}, 1, 4, []int{0, 1, 3, 4}},
		"replaced by all":    {[]Info{shop, full, full}, 2, 2, []int{1, 2}},
		"another vhost":      {[]Info{full, shop, billing, billing, billing}, 0, 1, []int{0, 1, 3, 4}},
		"only one vhost":     {[]Info{shop, shop, shop}, 2, 2, []int{1, 2}},
		"only single vhosts": {[]Info{shop, billing}, refused, 0, []int{0, 1}},
	} {
		s := nightly(t, test.backups)
		for choice, want := range map[*Choice]int{{Full: true}: test.forAll, {VHost: "shop"}: test.forShop} {
			got, err := s.Choose(*choice)
			if chosen := slices.Index(s.sources(), got); chosen != want || errors.Is(err, ErrAmbiguous) != (want == refused) {
				t.Errorf("%s, for vhost %q: got backup %d and %v, want %d", name, choice.VHost, chosen, err, want)
			}
		}
		testmust.Succeed(t, s.Prune(2, func(w string) { t.Errorf("%s: %s", name, w) }))
		var kept []int
		for i, e := range readEntries(s.sources()) {
			if e.err == nil {
				kept = append(kept, i)
			}
		}
		if !slices.Equal(kept, test.kept) {
			t.Errorf("%s: the backups %v stay, want %v", name, kept, test.kept)
		}
	}
}
