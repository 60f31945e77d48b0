package simulation

import (
	"slices"
	"time"
)

// seriesLength is how many consecutive seeds give each rule its cases.
const seriesLength = 20

// Chance alone leaves some rules without a case in a short series. So the seeds take turns to have
// what those rules need, in one more lane and one more event. Neither list is longer than a series.
var (
	laneTurns = []parts{
		{priorities, deliveryRate, backlog},
		{deliveryLimit, delayedRetry, deadLetters, recorded, backlog},
		{queueTTL, messageTTL, deadLetters, backlog},
		{rejectPublish, byteLimit, purges},
		{stream, retention, rateQuota},
		{bytesQuota, singleActive, backlog},
		{dropHead, deadLetters, leases},
		{blockPublish, byteLimit, deliveryLimit, backlog},
		{blockPublish, purges, singleActive},
		{leases, bytesQuota, rateQuota, backlog},
	}
	eventTurns = slices.Concat(workloadParts, parts{rejoin, sickDisk, fullDisk, memoryAlarm, pauseQueues, backUp})
)

// turnLane is the name of the added lane.
const turnLane = "d"

// withTurn adds what it is the seed's turn to have.
func (s scenario) withTurn() scenario {
	rng := s.random("turn")
	l := slices.Clone(laneTurns[s.Seed%uint64(len(laneTurns))])
	if !l.has(sinks...) {
		l = append(l, pick(rng, queues...))
	}
	s.Lanes[turnLane] = append(l, publish091, consume091, pick(rng, consume10, consumeSTOMP))
	if turn := int(s.Seed % seriesLength); turn < len(eventTurns) {
		s.Events = s.eventsWith(event{Part: eventTurns[turn], At: calmStart / 2, For: 4 * time.Second, Node: rng.IntN(60)})
	}
	return s.withRandomValues()
}

// eventsWith returns the events with e as the first, so that no fault keeps it from taking place.
func (s scenario) eventsWith(e event) []event {
	others := slices.DeleteFunc(s.Events, func(o event) bool {
		return o.Part == e.Part || displaces(o.Part, e.Part) || (sicknesses.has(o.Part) && sicknesses.has(e.Part))
	})
	return append([]event{e}, others...)
}
