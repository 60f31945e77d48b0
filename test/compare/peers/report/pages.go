package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

var places = map[string]string{"3": "three nodes", "1": "one node"}

// headlineRows are those of the README. They are fixed, so that no run chooses its best ones.
var headlineRows = []string{"twenty", "window", "wan-twenty", "backlog-fill", "small"}

// comparison returns the block for docs/performance.md.
func comparison(f *figures) string {
	var s sheet
	s.line("%s", origin(f))
	s.line("One run with `TIME=%s`%s.", f.facts["time"], versions(f))
	for _, nodes := range []string{"3", "1"} {
		table(&s, f, nodes)
	}
	s.line("")
	s.legend()
	for _, line := range slices.Concat(standing(f), losses(f), failures(f)) {
		s.line("- %s", line)
	}
	return s.String()
}

// headline returns the block for README.md.
func headline(f *figures) string {
	var s sheet
	s.line("%s", origin(f))
	s.line("Unless stated, messages have 1 KiB, and each broker is set to sync before it confirms.")
	s.line("The three nodes run on emulated hosts with the disks and the network of a cloud.")
	s.heading("messages a second", ours, "RabbitMQ", "fastest other peer")
	for _, name := range headlineRows {
		r := f.row(name)
		if r == nil {
			continue
		}
		other := "-"
		if best := r.best(false, faster, ours, "RabbitMQ"); best != nil {
			other = s.rate(best) + " " + best.broker
		}
		s.cells(places[r.nodes]+": "+r.title, s.rate(r.of(ours)), s.rate(r.of("RabbitMQ")), other)
	}
	s.line("")
	s.legend()
	for _, line := range standing(f) {
		s.line("- %s", line)
	}
	return s.String()
}

func origin(f *figures) string {
	return fmt.Sprintf("Commit `%s` on %s, which also run the load generator.",
		f.facts["commit"], f.facts["machine"])
}

func versions(f *figures) (text string) {
	for _, broker := range f.brokers {
		if version := f.versions[broker]; version != "" {
			text += ", " + broker + " " + version
		}
	}
	if java := f.facts["java"]; java != "" {
		text += ", Java " + java
	}
	return text
}

// table writes the rows with that number of nodes. It has a column for each broker with a result.
func table(s *sheet, f *figures, nodes string) {
	rows := slices.DeleteFunc(slices.Clone(f.rows), func(r *row) bool { return r.nodes != nodes })
	if len(rows) == 0 {
		return
	}
	brokers := slices.DeleteFunc(slices.Clone(f.brokers), func(broker string) bool {
		return !slices.ContainsFunc(rows, func(r *row) bool { return r.of(broker) != nil })
	})
	s.heading(slices.Concat([]string{places[nodes]}, brokers, []string{"weaker promise"})...)
	for _, r := range rows {
		cells := []string{fmt.Sprintf("`%s`: %s", r.name, r.title)}
		for _, broker := range brokers {
			cells = append(cells, s.rateAndCPU(r.of(broker)))
		}
		var weaker []string
		for _, result := range r.results {
			if result.weaker {
				weaker = append(weaker, result.broker+" "+s.rate(&result))
			}
		}
		s.cells(append(cells, cmp.Or(strings.Join(weaker, ", "), "-"))...)
	}
}

// standing counts the rows that brokerd wins, of those in which it ran and a peer has figures.
func standing(f *figures) []string {
	var compared, won, wonByAll int
	for _, r := range f.rows {
		own, peer := r.of(ours), r.best(false, faster, ours)
		if own == nil || peer == nil {
			continue
		}
		compared++
		if !faster(own, peer) {
			continue
		}
		won++
		if weaker := r.best(true, faster); weaker == nil || faster(own, weaker) {
			wonByAll++
		}
	}
	if compared == 0 {
		return nil
	}
	const text = "At equal promises brokerd has the highest rate in %d of %d loads; " +
		"in %d if weaker promises count."
	return []string{fmt.Sprintf(text, won, compared, wonByAll)}
}

// losses lists the rows in which a peer beats brokerd, each with the best peer and its ratio.
func losses(f *figures) (lines []string) {
	rate := func(r *result) float64 { return r.rate }
	cpu := func(r *result) float64 { return r.cpu }
	for _, kind := range []struct {
		title  string
		weaker bool
		before func(a, b *result) bool
		figure func(*result) float64
	}{
		{"Faster than brokerd at an equal promise", false, faster, rate},
		{"Less CPU time at an equal promise", false, cheaper, cpu},
		{"Faster with a weaker promise", true, faster, rate},
	} {
		var items []string
		for _, r := range f.rows {
			own, peer := r.of(ours), r.best(kind.weaker, kind.before, ours)
			if own == nil || own.failure != "" || peer == nil || !kind.before(peer, own) {
				continue
			}
			ratio := kind.figure(peer) / kind.figure(own)
			items = append(items, fmt.Sprintf("`%s` (%s, %.2f×)", r.name, peer.broker, ratio))
		}
		if len(items) > 0 {
			lines = append(lines, kind.title+": "+strings.Join(items, ", ")+".")
		}
	}
	return lines
}

// failures has a line for each broker and reason.
func failures(f *figures) (lines []string) {
	type cause struct{ broker, reason string }
	var causes []cause
	rows := make(map[cause][]string)
	for _, r := range f.rows {
		for _, result := range r.results {
			c := cause{result.broker, cmp.Or(result.failure, result.fault)}
			if c.reason == "" {
				continue
			}
			if rows[c] == nil {
				causes = append(causes, c)
			}
			rows[c] = append(rows[c], "`"+r.name+"`")
		}
	}
	for _, c := range causes {
		names := strings.Join(slices.Compact(rows[c]), ", ")
		lines = append(lines, fmt.Sprintf("%s in %s: %s.", c.broker, names, c.reason))
	}
	return lines
}
