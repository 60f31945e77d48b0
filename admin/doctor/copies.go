package doctor

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// MissingCopies is a replica group in which too few members vote and have all their data.
type MissingCopies struct {
	Group         uint64
	Whole, Wanted int
	Flaws         string // what the other members lack
}

// Text says what has too few copies.
func (m MissingCopies) Text(s *meta.State) string {
	return fmt.Sprintf("%s have %d of %d copies", ContentsOf(s, m.Group), m.Whole, m.Wanted)
}

// missingCopies finds data that would not survive as many losses as it should.
func (d *diagnosis) missingCopies() {
	s := d.Broker.State()
	for n := range s.Nodes() {
		if !d.Broker.Cluster().Reachable(n.Name) && d.wants("nodes") {
			return // the finding about the node names its copies
		}
	}
	for _, m := range d.MissingCopies() {
		d.found(warning, &adminv1.Finding{Object: fmt.Sprintf("group %d", m.Group), Finding: m.Text(s), Evidence: m.Flaws,
			Remedy: "stop, wipe or remove no node until the copies are complete; if they do not get on, look at the disks and the network"})
	}
}
