package simulation

import (
	"slices"
	"time"
)

// The commands of a pair's operator. If the event has a length, a fault strikes that long after the
// first request.
const (
	standby    part = "standby" // the far site begins to follow; at 0, before anything is defined
	switchover part = "switchover"
	promotion  part = "promotion"
	rotation   part = "rotation" // of the pair's password

	// These follow a promotion, once the other events are over. The first two always do.
	rescue      part = "rescue"
	followAgain part = "follow-again"
	failback    part = "failback"
)

// Faults between the sites.
const (
	cutSites   part = "cut-sites"
	cutOneNode part = "cut-one-node" // one node loses the other site
	slowSites  part = "slow-sites"
	resetSites part = "reset-sites"
)

// What may happen to a pair after its clients have left.
const (
	deadStandby part = "dead-standby"
	wrongSource part = "wrong-source" // a new cluster has the primary's address
	rolledBack  part = "rolled-back"  // all disks of the primary go back, to before a queue was declared

	diskSnapshots part = "disk-snapshots" // they go back, and the standby hands back what they lack
	removedNode   part = "removed-node"   // likewise for a node that is lost for good
	nodeDown      part = "switchover-with-a-node-down"
	staleBackup   part = "backup-of-the-standby" // while it is cut off
)

// farPrefix makes a fault strike the far site. The others strike the first one, whatever its role.
const farPrefix = "far-"

var (
	commands   = parts{standby, switchover, promotion, rotation}
	recoveries = parts{rescue, followAgain, failback}
	siteFaults = parts{cutSites, cutOneNode, slowSites, resetSites}
	endings    = parts{deadStandby, wrongSource, rolledBack, diskSnapshots, removedNode, nodeDown, staleBackup}
	// habits are workloads of the operator.
	habits    = parts{tenants, definitionsFile}
	farFaults = parts{farPrefix + kill, farPrefix + killAll, farPrefix + powerCut, farPrefix + blackout, farPrefix + restart, farPrefix + slowDisk,
		farPrefix + hungDisk, farPrefix + fullDisk, farPrefix + memoryAlarm, farPrefix + isolate, farPrefix + cutLink, farPrefix + resetLink}

	standbyParts = slices.Concat(commands, siteFaults, endings, habits, farFaults)

	// unpaired are left out with a standby. Placements, sickness and second processes take long, and the rules
	// compare the stated instant with the clients' clock.
	unpaired = slices.Concat(placements, sicknesses, secondProcesses, parts{clockJump})
	// unforked are left out with a promotion, because their rules know only one primary.
	unforked = slices.Concat(temporaries, parts{wills, redrive, pauseQueues, topologyFiles})
)

// standbyScenario adds a standby to the ordinary scenario of a seed.
func standbyScenario(seed uint64, focus parts) scenario {
	s := baseScenario(seed, focus.among(allParts))
	rng := s.random(standby)
	s.FarNodes, s.Distance = pick(rng, 1, startNodes), pick[time.Duration](rng, 1, 10, 40, 40)*time.Millisecond
	add := func(p part, at time.Duration) {
		jolt := upTo(rng, pick(rng, 8*(s.Distance+s.Latency), 40*(s.Distance+s.Latency), 2*time.Second))
		s.Events = append(s.Events, event{p, at, given(rng.IntN(2) == 0, jolt), rng.IntN(60)})
	}
	steps := pick(rng, parts{switchover}, parts{switchover}, parts{switchover, switchover}, parts{promotion}, parts{promotion}, parts{switchover, promotion})
	if focus.has(switchover, promotion) {
		steps = parts{switchover, promotion}.among(focus)
	}
	at := given(rng.IntN(2) == 0, upTo(rng, 6*time.Second))
	add(standby, at)
	rotates := focus.has(rotation) || rng.IntN(3) == 0
	for _, p := range steps {
		if rotates {
			add(rotation, at+calmStart)
			rotates = false
		}
		at += calmStart + upTo(rng, (eventsEnd-at)/time.Duration(len(steps)))
		add(p, at)
	}
	if steps.has(promotion) {
		for _, p := range recoveries[:2+rng.IntN(2)] {
			add(p, 0)
		}
		for name, l := range s.Lanes { // it would connect the two primaries
			s.Lanes[name] = without(l, remoteLink)
		}
	}
	for _, track := range []parts{farFaults, siteFaults} {
		if focus.has(track...) {
			track = focus.among(track)
		} else if rng.IntN(5) == 0 {
			continue
		}
		for at := upTo(rng, 10*time.Second); at < eventsEnd; {
			e := event{pick(rng, track...), at, faultLength(rng), rng.IntN(60)}
			s.Events, at = append(s.Events, e), at+e.For+upTo(rng, 12*time.Second)
		}
	}
	s.Events = append(s.Events, event{Part: tokenRing})
	if rng.IntN(4) == 0 {
		s.Events = append(s.Events, event{Part: storedOffsets})
	}
	if focus.has(endings...) {
		add(focus.among(endings)[0], 0)
	} else if turn := int(seed % seriesLength); turn < len(endingTurns) {
		add(endingTurns[turn], 0)
	}
	for _, p := range habits {
		if focus.has(p) || rng.IntN(3) == 0 {
			s.Events = append(s.Events, event{Part: p})
		}
	}
	omitted := slices.Concat(unpaired, given(steps.has(promotion), unforked))
	omitted = append(omitted, given(s.plans(undone) && !focus.has(rejoin), parts{rejoin})...) // it would excuse all of undo
	// Fewer faults excuse less, and let a switchover succeed in the middle of the other events.
	for _, track := range []parts{nodeFaults, slices.Concat(linkFaults, shortages), farFaults} {
		omitted = append(omitted, given(rng.IntN(3) == 0 && !focus.has(track...), track)...)
	}
	s.Events = slices.DeleteFunc(s.Events, func(e event) bool { return omitted.has(e.Part) })
	if len(focus) == 1 && focus.has(standby) {
		s = s.withStandbyTurn()
	}
	return s
}

// planned returns the first event of a kind, or else a plain one.
func (s scenario) planned(p part) event {
	if i := slices.IndexFunc(s.Events, func(e event) bool { return e.Part == p }); i >= 0 {
		return s.Events[i]
	}
	return event{Part: p}
}
