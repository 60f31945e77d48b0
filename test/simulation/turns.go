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
	eventTurns = slices.Concat(workloadParts, parts{rejoin, sickDisk, fullDisk, memoryAlarm, pauseQueues, backUp}, laggingCuts, besideMembers)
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

// standbyTurns is eventTurns for the seeds with a standby. A switchover stands for a drill.
var standbyTurns = parts{switchover, tenants, laggingPowerCut, broadcast, switchover, definitionsFile, laggingBlackout}

// endingTurns has the losses of the primary most often. The other seeds of a series have no ending.
var endingTurns = slices.Concat(endings, parts{diskSnapshots, removedNode, nodeDown, diskSnapshots, removedNode})

// drillTime is enough for a switchover and the way back.
const drillTime = 6 * time.Second

// withStandbyTurn adds what it is the seed's turn to have.
func (s scenario) withStandbyTurn() scenario {
	turn := standbyTurns[s.Seed%uint64(len(standbyTurns))]
	if turn != switchover {
		s.Events = s.eventsWith(event{Part: turn, At: calmStart / 2, For: time.Second, Node: s.random("turn").IntN(60)})
		return s
	}
	// The drill precedes all faults, and has acknowledgements on their way.
	s.Lanes[turnLane] = parts{pick(s.random("turn"), queues...), publish091, publish10, consume091, consume10, consumeSTOMP}
	events := []event{{Part: standby}, {Part: switchover, At: drillTime / 4}, {Part: switchover, At: drillTime * 3 / 4}}
	for _, e := range s.Events {
		if e.Part != standby {
			e.At += given(e.At > 0, drillTime)
			events = append(events, e)
		}
	}
	s.Events = events
	return s.withRandomValues()
}
