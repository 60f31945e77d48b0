package doctor

import (
	"fmt"

	"github.com/brokerd/brokerd/cluster/membership"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// secondProcesses names the processes that claim the place of a member.
func (d *diagnosis) secondProcesses() {
	links := d.Broker.Cluster().Network()
	if links == nil {
		return
	}
	for _, s := range links.SecondProcesses() {
		name, has := s.Name, "that node's name, but not its data"
		if member := d.Broker.State().Node(s.Node); member != nil {
			name, has = member.DisplayName, "a copy of that node's data directory"
		}
		d.found(warning, &adminv1.Finding{
			Object:   name,
			Finding:  fmt.Sprintf("a second process at %s claims to be node '%s', and is kept out", s.Host, name),
			Evidence: fmt.Sprintf("it has %s, and last called %v ago", has, ago(s.Last)),
			Remedy: "stop it; if it is the one with the right data, stop both, delete " + membership.SecondMarkName +
				" in its data directory, and start it",
		})
	}
}

// strayDirectories names the data directories on this node's volume that no member uses.
func (d *diagnosis) strayDirectories() {
	if d.Usage.StrayDirs == nil {
		return
	}
	for _, dir := range d.Usage.StrayDirs() {
		d.found(warning, &adminv1.Finding{
			Object:   dir,
			Finding:  "the volume has another data directory, which no member of this cluster uses",
			Evidence: dir + " may hold messages; a start under another node name leaves such a directory",
			Remedy:   "to see what it holds, start a separate node with it as BROKERD_DATA_DIR; move it away when no node needs it",
		})
	}
}
