package doctor

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/internal/recent"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A load balancer spreads one client's trouble over all nodes, so that no node can judge its own
// part. Each reports its signs, and the node that was asked adds them up before it judges them.

const (
	signsKept = time.Hour // after the last event
	maxSigns  = 300       // series in each list that a node reports
	// LogGap is the time without a line that ends a series. Many warnings come once a minute.
	LogGap = 6 * time.Minute
)

type sign interface{ GetSeries() *adminv1.Series }

// SeriesOn returns a series that one node has seen.
func SeriesOn(node string, s recent.Series) *adminv1.Series {
	return &adminv1.Series{Count: uint64(s.Count), First: timestamppb.New(s.First), Last: timestamppb.New(s.Last), Nodes: []string{node}}
}

func firstOf(s sign) time.Time { return s.GetSeries().GetFirst().AsTime() }
func lastOf(s sign) time.Time  { return s.GetSeries().GetLast().AsTime() }

func latestFirst[S sign](a, b S) int { return lastOf(b).Compare(lastOf(a)) }

// latest bounds a list in age and length.
func latest[S sign](list []S) []S {
	list = slices.DeleteFunc(list, func(s S) bool { return time.Since(lastOf(s)) > signsKept })
	slices.SortFunc(list, latestFirst)
	return list[:min(len(list), maxSigns)]
}

// OwnSigns returns what n reports of the given series and of its failing clients.
func (n *Node) OwnSigns(logs []*adminv1.LogSeries, departures []*adminv1.ConsumerDeparture) *adminv1.Signs {
	var faults, routine []*adminv1.ConsumerDeparture
	for _, left := range departures {
		if reasonOf(left).Fault() {
			faults = append(faults, left)
		} else {
			routine = append(routine, left)
		}
	}
	return &adminv1.Signs{Logs: latest(logs), Failures: n.ownFailures(), Departures: append(latest(faults), latest(routine)...)}
}

// MergeSigns adds up the signs of all nodes, and changes them in doing so.
func MergeSigns(all []*adminv1.Signs) *adminv1.Signs {
	sum := new(adminv1.Signs)
	for _, s := range all {
		sum.Logs = append(sum.Logs, s.GetLogs()...)
		sum.Failures = append(sum.Failures, s.GetFailures()...)
		sum.Departures = append(sum.Departures, s.GetDepartures()...)
	}
	sum.Logs = merge(sum.Logs, LogGap, func(l *adminv1.LogSeries) [3]any { return [3]any{l.Message, l.Fault, l.Error} }, nil)
	sum.Failures = merge(sum.Failures, frontend.FailureGap, func(f *adminv1.ClientFailures) [4]string {
		return [4]string{f.Vhost, f.User, f.Host, frontend.ApplicationName(f.ClientName)}
	}, nil)
	sum.Departures = MergeDepartures(sum.Departures)
	return sum
}

// merge adds each series to the latest one with its key, and returns those, latest first. It drops a
// series that had ended gap before. add, if not nil, adds further fields.
func merge[S sign, K comparable](list []S, gap time.Duration, key func(S) K, add func(sum, earlier S)) (merged []S) {
	slices.SortStableFunc(list, latestFirst)
	sums := make(map[K]S)
	for _, s := range list {
		sum, known := sums[key(s)]
		if !known {
			sums[key(s)] = s
			merged = append(merged, s)
			continue
		}
		if firstOf(sum).Sub(lastOf(s)) >= gap {
			continue
		}
		to, from := sum.GetSeries(), s.GetSeries()
		to.Count += from.GetCount()
		to.Nodes = append(to.Nodes, from.GetNodes()...)
		if firstOf(s).Before(firstOf(sum)) {
			to.First = from.GetFirst()
		}
		if add != nil {
			add(sum, s)
		}
	}
	return merged
}

// MergeSeries is merge for series that no pause ends.
func MergeSeries[S sign, K comparable](list []S, key func(S) K, add func(sum, earlier S)) []S {
	return merge(list, math.MaxInt64, key, add)
}

// continues is goesOn for a sign.
func continues(s sign, least time.Duration) bool {
	return goesOn(int(s.GetSeries().GetCount()), firstOf(s), lastOf(s), least)
}

// howOften describes a series of events, which plural names.
func howOften(s sign, plural string) string {
	if n := s.GetSeries().GetCount(); n > 1 {
		return fmt.Sprintf("%d %s in %v, the last %v ago", n, plural, ago(firstOf(s)), ago(lastOf(s)))
	}
	return fmt.Sprintf("once, %v ago", ago(lastOf(s)))
}

// foundBy adds a finding with the nodes that have seen its sign.
func (d *diagnosis) foundBy(s sign, severity adminv1.Severity, f *adminv1.Finding) {
	nodes := s.GetSeries().GetNodes()
	f.Node = nodes[0]
	if len(nodes) > 1 {
		f.Nodes = slices.Sorted(slices.Values(nodes))
	}
	d.found(severity, f)
}

// confided returns a text from the log or the configuration, which only administrators may read.
func (n *Node) confided(text string) string {
	if n.Administrator {
		return text
	}
	return "only administrators see the details"
}

func valid(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }
