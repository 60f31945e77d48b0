package simulation

import (
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/contract"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// A proof is a lane that must break a rule if the broker is not told of one of its features. Its
// clients give the rule many cases, in any order of goroutines.
type proof struct {
	rules string // one of which must be broken
	with  parts  // the rest of the lane
}

var proofs = map[part]proof{
	priorities:     {"priority", parts{quorum, backlog}},
	queueTTL:       {"ttl", parts{classic, backlog, deadLetters}},
	messageTTL:     {"ttl", parts{quorum, backlog}},
	dropHead:       {"length", parts{quorum, backlog, deadLetters}},
	rejectPublish:  {"length", parts{classic, backlog}},
	blockPublish:   {"length", parts{quorum, backlog}},
	byteLimit:      {"bytes", parts{classic, backlog, rejectPublish}},
	deadLetters:    {"lost", parts{classic, backlog, deliveryLimit}},
	atLeastOnce:    {"lost", parts{quorum, rejectPublish, deadLetters, publish091, publish10}},
	deliveryLimit:  {"limit", parts{quorum}},
	deliveryRate:   {"paced", parts{quorum, backlog}},
	delayedRetry:   {"early", parts{classic, deliveryLimit}},
	delays:         {"early", parts{classic}},
	dedupQueue:     {"repeat", parts{quorum, backlog}},
	dedupExchange:  {"repeat", parts{classic, backlog}},
	groups:         {"shared", parts{quorum, backlog, consume091, consume10}},
	singleActive:   {"single", parts{quorum, backlog, consume091, consume10}},
	leases:         {"lease", parts{classic, backlog, consume091, consume10, consumeSTOMP}},
	retention:      {"retention", parts{stream}},
	rateQuota:      {"rate", parts{classic, backlog}},
	bytesQuota:     {"stored", parts{classic, backlog}},
	unroutable:     {"foreign", parts{classic, backlog}},
	mediumBodies:   {"foreign", parts{classic, backlog}},
	largeBodies:    {"foreign", parts{classic}},
	transient:      {"altered", parts{classic}},
	properties:     {"altered", parts{quorum}},
	fanOut:         {"lost", parts{classic}},
	purges:         {"removed", parts{quorum, backlog}},
	deletions:      {"removed", parts{classic, backlog, fanOut}},
	multipleAcks:   {"again stuck", parts{classic, backlog, consume091}},
	consumeAuto:    {"again", parts{classic, backlog}},
	recorded:       {"history", parts{classic}},
	addedBinding:   {"stuck", parts{mqttSession}},
	queueShovel:    {"stuck", parts{classic}},
	exchangeShovel: {"stuck", parts{classic}},
	federation:     {"stuck", parts{classic}},
	federatedQueue: {"stuck", parts{classic}},
}

// variations ask nothing more of the broker, so there is nothing to hide. They change the load, or
// the spelling of another feature.
var variations = parts{backlog, dottedTopics, remoteLink}

func TestEachFeatureHasAProof(t *testing.T) {
	for _, p := range slices.Concat(features, parts{recorded, byteLimit, deliveryRate, consumeAuto, properties}) {
		if c, ok := proofs[p]; !ok && !variations.has(p) {
			t.Errorf("the feature %s has no proof", p)
		} else if ok && !append(c.with, p).valid() {
			t.Errorf("the proof of %s is not a lane", p)
		}
	}
}

// TestHiddenFeatures requires that each feature has an obligation that fails without it.
func TestHiddenFeatures(t *testing.T) {
	if !testwait.Thorough() {
		t.Skip("needs THOROUGH")
	}
	runs := map[string]parts{}
	for p, c := range proofs {
		name := "together"
		if strings.Contains(c.rules, "stuck") || p == consumeAuto { // such a run ends early
			name = string(p)
		}
		runs[name] = append(runs[name], p)
	}
	for name, hidden := range runs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := simulate(t, proofScenario(hidden, true), "")
			for _, p := range hidden {
				if !slices.ContainsFunc(r.Violations, func(v contract.Violation) bool {
					return slices.Contains(strings.Fields(proofs[p].rules), v.Rule) && (len(hidden) == 1 || strings.HasPrefix(v.Detail, "queue "+string(p)+"/"))
				}) {
					t.Errorf("hiding %s does not break the rule %q, but %.200v", p, proofs[p].rules, r.Violations)
				}
			}
		})
	}
	t.Run(string(undone), func(t *testing.T) {
		t.Parallel()
		s := proofScenario(parts{transient}, false)
		s.Events, s.Hidden[string(undone)] = []event{{Part: undone}}, undone
		s.Hidden[string(keptStrays)] = keptStrays
		r := simulate(t, s, "")
		for _, rule := range []string{"undo", "rerouted"} {
			if !slices.ContainsFunc(r.Violations, func(v contract.Violation) bool { return v.Rule == rule }) {
				t.Errorf("hiding undo does not break the rule %q, but %.200v", rule, r.Violations)
			}
		}
	})
	t.Run(string(topologyFiles), func(t *testing.T) {
		t.Parallel()
		s := proofScenario(parts{transient}, false)
		s.Events, s.Hidden[string(topologyFiles)] = []event{{Part: topologyFiles}}, topologyFiles
		r := simulate(t, s, "")
		for _, rule := range []string{"one topology", "deployed", "whole file", "managed"} {
			if !r.breaks(rule) {
				t.Errorf("applying files in parts does not break the rule %q, but %.200v", rule, r.Violations)
			}
		}
	})
	t.Run("none hidden", func(t *testing.T) {
		t.Parallel()
		if r := simulate(t, proofScenario(sorted(proofs), false), ""); len(r.Violations) > 0 {
			t.Errorf("the lanes of the proofs break rules although nothing is hidden: %v", r.Violations)
		}
	})
}

// TestHiddenRabbitMode requires that each feature of the mode breaks its rule on plain brokerd, and
// only there.
func TestHiddenRabbitMode(t *testing.T) {
	testwait.Lengthy(t)
	s := scenario{Seed: 1, RabbitMode: true, Lanes: map[string]parts{
		"priorities": {quorum, twoPriorities, backlog},
		"requeues":   {quorum, requeueToBack, backlog},
		"nacks":      {quorum, defaultLimit, deadLetters},
		"policies":   {classic, fanOut, backlog},
	}}
	if r := simulate(t, s, ""); len(r.Violations) > 0 {
		t.Errorf("the lanes break rules in the mode: %v", r.Violations)
	}
	s.Hidden = map[string]part{string(rabbitMode): rabbitMode}
	r := simulate(t, s, "")
	for _, rule := range []string{"two priorities", "back", "limit", "lost"} {
		if !r.breaks(rule) {
			t.Errorf("hiding the mode does not break the rule %q, but %.200v", rule, r.Violations)
		}
	}
}

// proofScenario returns a scenario without faults. It has a lane named after each feature.
func proofScenario(features parts, hide bool) scenario {
	s := scenario{Seed: 1, Lanes: map[string]parts{}, Hidden: map[string]part{}}
	for _, p := range features {
		if s.Lanes[string(p)] = append(slices.Clip(proofs[p].with), p); hide {
			s.Hidden[string(p)] = p
		}
	}
	return s
}
