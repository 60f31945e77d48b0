package node

import (
	"errors"
	"fmt"

	"github.com/brokerd/brokerd/cluster/groups"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/store/journal"
)

// lostMessages is what to do when the disk has lost messages of the node's store.
const lostMessages = "the disk has lost messages, and the log names the files: those of classic queues are in a backup only (brokerctl backup restore), and so are " +
	"all of a node that is alone; in a cluster have this node leave (brokerctl cluster leave --yes) and, if that succeeds, join again with an empty data " +
	"directory, so that it gets whole copies of its quorum queues"

// remedyOf says what to do about what keeps the node from storing messages.
func remedyOf(trouble error) string {
	switch {
	case groups.Remedy(trouble) != "":
		return groups.Remedy(trouble)
	case errors.Is(trouble, store.ErrBroken), errors.Is(trouble, journal.ErrBroken):
		return "a write has failed: look at the disk, then restart the node"
	}
	return "remove the cause; the log says when the store is well again"
}

// checkStore says whether the store was damaged when it was opened.
func (n *Node) checkStore() {
	if s := n.store.Stats(); s.Damaged > 0 {
		n.log.Error("the store of messages was damaged and is repaired, as far as that goes", "damaged_places", s.Damaged, "lost_blocks", s.Corrupt, "remedy", lostMessages)
	}
}

// damage says what the disk has lost since the start, empty for nothing.
func damage(s store.Stats) string {
	if s.Damaged+s.Corrupt == 0 {
		return ""
	}
	return fmt.Sprintf("%d damaged places in files at the start, %d blocks of messages that cannot be read", s.Damaged, s.Corrupt)
}
