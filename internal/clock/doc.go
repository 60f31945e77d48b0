// Package clock provides the time at which messages arrive, expire and become due, and owns the rule
// that a wrong system clock expires nothing early.
//
// Stamps are Unix time, because they are stored and sent to other nodes. But any system clock can be
// wrong, so each node has a [Clock] that advances with the monotonic clock, and is set only on
// evidence:
//
//   - A node that starts takes the time of the nodes that run, or else that of a majority of the
//     system clocks ([Clock.Begin]).
//   - It changes its time when a majority of the system clocks has contradicted it for [Patience],
//     or another node has already followed them ([Clock.Review]).
//   - Time that it skips by such a change ages nothing ([Clock.Deadline], [Clock.Ago]). Nobody can
//     tell whether that time has passed, or the earlier stamps were wrong.
//
// Code that destroys data by time must use a timer, or ask Deadline, Left or Ago. It must not compare
// a stamp with time.Now. Package cluster/membership supplies the readings of the other nodes.
//
// Begin and Review belong to one goroutine. The rest of a Clock is safe for concurrent use.
package clock
