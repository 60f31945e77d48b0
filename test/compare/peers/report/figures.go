package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const ours = "brokerd"

// figures is the content of a file that peers.sh has written. It begins with lines "# NAME VALUE".
// Then come a line with the names of the columns, and a line for each result, with tabs between.
type figures struct {
	facts    map[string]string // commit, machine, time and java
	rows     []*row            // in the order of the file, as are the brokers
	brokers  []string
	versions map[string]string
}

// row is a load with its results.
type row struct {
	name, title string
	nodes       string
	results     []result
}

// result is what a broker did in a row, with a promise that is equal to brokerd's or weaker.
type result struct {
	broker  string
	weaker  bool
	failure string // if set, there are no figures
	fault   string // what was wrong with the messages of a run that has figures

	rate      float64 // messages a second
	cpu       float64 // µs for each message
	generator float64 // percent of a core
	compilers float64 // percent of a core
	written   float64 // KB for each message
	body      float64 // KB that a stored message needs; 0 if the row stores none
}

func parse(text string) (*figures, error) {
	f := &figures{facts: make(map[string]string), versions: make(map[string]string)}
	var columns []string
	for i, line := range strings.Split(strings.TrimSuffix(text, "\n"), "\n") {
		if fact, ok := strings.CutPrefix(line, "# "); ok {
			name, value, _ := strings.Cut(fact, " ")
			f.facts[name] = value
			continue
		}
		values := strings.Split(line, "\t")
		if columns == nil {
			columns = values
			continue
		}
		cells := make(map[string]string)
		for j := range min(len(columns), len(values)) {
			cells[columns[j]] = values[j]
		}
		if err := f.add(cells); err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
	}
	if len(f.rows) == 0 {
		return nil, errors.New("there are no figures")
	}
	return f, nil
}

// add takes a line of the file. It replaces an earlier one for the same row, broker and promise.
func (f *figures) add(cells map[string]string) error {
	r, err := parseResult(cells)
	if err != nil {
		return err
	}
	if !slices.Contains(f.brokers, r.broker) {
		f.brokers = append(f.brokers, r.broker)
	}
	if cells["version"] != "" {
		f.versions[r.broker] = cells["version"]
	}
	to := f.row(cells["row"])
	if to == nil {
		to = &row{name: cells["row"], title: cells["title"], nodes: cells["nodes"]}
		f.rows = append(f.rows, to)
	}
	to.results = slices.DeleteFunc(to.results, func(old result) bool {
		return old.broker == r.broker && old.weaker == r.weaker
	})
	to.results = append(to.results, r)
	return nil
}

func parseResult(cells map[string]string) (result, error) {
	r := result{
		broker:  cells["broker"],
		weaker:  cells["promise"] != "equal",
		failure: cells["failure"],
		fault:   cells["fault"],
	}
	if r.failure != "" {
		return r, nil
	}
	for column, to := range map[string]*float64{
		"rate": &r.rate, "cpu_us": &r.cpu, "load_pct": &r.generator, "jit_pct": &r.compilers,
		"disk_kb": &r.written, "body_kb": &r.body,
	} {
		var err error
		*to, err = strconv.ParseFloat(cells[column], 64)
		if err != nil {
			return r, fmt.Errorf("%s: %w", column, err)
		}
	}
	if r.rate == 0 {
		r.failure = "no message in the measured time"
	}
	return r, nil
}

// row returns nil if there is none of that name.
func (f *figures) row(name string) *row {
	for _, r := range f.rows {
		if r.name == name {
			return r
		}
	}
	return nil
}

// of returns a broker's result at the equal promise, or nil.
func (r *row) of(broker string) *result {
	for i, candidate := range r.results {
		if candidate.broker == broker && !candidate.weaker {
			return &r.results[i]
		}
	}
	return nil
}

// best returns the first in an order among the results of one promise that have figures, or nil.
func (r *row) best(weaker bool, before func(a, b *result) bool, except ...string) (best *result) {
	for i := range r.results {
		candidate := &r.results[i]
		if candidate.weaker != weaker || candidate.failure != "" {
			continue
		}
		if !slices.Contains(except, candidate.broker) && (best == nil || before(candidate, best)) {
			best = candidate
		}
	}
	return best
}

func faster(a, b *result) bool  { return a.rate > b.rate }
func cheaper(a, b *result) bool { return a.cpu < b.cpu }
