package queue

import "slices"

// withheldGroups tells which of a subqueue's withheld messages their groups will block. A length limit
// must count those even if consumers have room. It reads each key once, and only when the queue is full.
type withheldGroups struct {
	next    uint64 // offset of the first unread message
	list    []withheldMember
	members map[groupID]int32 // the entries of list
	blocked int               // those that are blocked
}

type withheldMember struct {
	offset  uint64
	id      groupID
	blocked bool
}

// blockedWithheld returns how many withheld messages no consumer will get when they are stored.
func (gs *groups) blockedWithheld() (n int) {
	if slices.ContainsFunc(gs.q.consumers.list, func(c *Consumer) bool { return c.NoAck }) {
		return 0 // such a consumer holds no group
	}
	for number, l := range gs.q.backlog.subqueues {
		w := &gs.cursors[number].withheld
		w.forget(l.committed)
		for offset := max(w.next, l.committed); offset < l.next; offset++ {
			if b, i := gs.q.backlog.locate(offset); b != nil && b.resident() && b.ready(i) {
				id := gs.keys.id(b, i)
				w.add(offset, id, gs.blocks(id, w.members[id]))
			}
		}
		w.next, n = l.next, n+w.blocked
	}
	return n
}

// blocks reports whether a message of a group must wait, given how many withheld ones precede it.
func (gs *groups) blocks(id groupID, earlier int32) bool {
	if g := gs.known.get(id); g != nil {
		if g.readyLists != nil || !gs.admits(g, g.holder) || g.holder != nil && g.holder.credit() <= int(earlier) {
			return true
		}
		earlier += g.inFlight
	}
	return earlier >= gs.MaxInFlight
}

func (w *withheldGroups) add(offset uint64, id groupID, blocked bool) {
	if id == noGroup {
		return
	}
	if w.members == nil {
		w.members = map[groupID]int32{}
	}
	w.list = append(w.list, withheldMember{offset, id, blocked})
	if w.members[id]++; blocked {
		w.blocked++
	}
}

// forget removes the messages below an offset.
func (w *withheldGroups) forget(offset uint64) {
	for ; len(w.list) > 0 && w.list[0].offset < offset; w.list = w.list[1:] {
		m := w.list[0]
		if w.members[m.id]--; w.members[m.id] == 0 {
			delete(w.members, m.id)
		}
		if m.blocked {
			w.blocked--
		}
	}
	if len(w.list) == 0 {
		w.list, w.members = nil, nil
	}
}
