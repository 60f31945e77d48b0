package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/shell"
)

// roster is the content of Options.RosterFile: what a node must know of its cluster when its
// metadata is lost.
type roster struct {
	Cluster  string   `json:"cluster"`
	Peers    []string `json:"peers"` // ids of the other nodes
	Checksum uint32   `json:"checksum"`
}

func (r roster) sealed() roster {
	r.Checksum = 0
	r.Checksum = durable.Checksum(r)
	return r
}

func readRoster(file string) (r roster, err error) {
	text, err := diskread.File(file)
	if err == nil && (json.Unmarshal(text, &r) != nil || r.sealed().Checksum != r.Checksum) {
		return roster{}, fmt.Errorf("%s has a wrong checksum", file)
	}
	return r, err
}

// RosterName is the name of Options.RosterFile in a data directory.
const RosterName = "members.json"

// HasPeers reports whether a roster file names other nodes.
func HasPeers(file string) bool {
	r, err := readRoster(file)
	return err == nil && len(r.Peers) > 0
}

// recallRoster reads the roster, and reports whether it shows that the node may have had peers.
func (c *Cluster) recallRoster() (member bool, err error) {
	r, err := readRoster(c.opts.RosterFile)
	if diskread.OfDisk(err) {
		return false, err
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.log.Warn("the list of members is damaged, and will be written anew", "error", err)
		return true, nil
	}
	c.recalled, c.rosterSum = r, r.Checksum
	return len(r.Peers) > 0, nil
}

// peers returns the ids of the other nodes. Without a roster the address book stands in.
func (c *Cluster) peers() (ids []string) {
	if c.recalled.Checksum != 0 || c.network == nil {
		return c.recalled.Peers
	}
	for _, id := range c.network.Known() {
		ids = append(ids, id.Node)
	}
	return ids
}

// saveRoster writes the roster if s has changed it.
func (c *Cluster) saveRoster(s *meta.State) {
	r := roster{Cluster: s.ClusterID()}
	for n := range s.Nodes() {
		if n.Name != c.opts.NodeID {
			r.Peers = append(r.Peers, n.Name)
		}
	}
	c.saving.Lock()
	defer c.saving.Unlock()
	if r = r.sealed(); c.opts.RosterFile == "" || r.Checksum == c.rosterSum {
		return
	}
	text, err := json.Marshal(r)
	if err == nil {
		err = durable.Replace(c.opts.RosterFile, append(text, '\n'), 0o600)
	}
	if err != nil {
		c.log.Warn("the list of members cannot be written", "error", err)
		return
	}
	c.rosterSum = r.Checksum
}

// loneRemedy is what to do about damaged metadata of which there is no other copy.
var loneRemedy = "no other node is known that has it: a node that is alone needs a copy of the whole data directory, " +
	fmt.Sprintf("or an empty one and its backup (%s)", shell.Help("backup restore"))

// callWait is how long a node that has lost all record of its peers waits for one of them to call.
const callWait = 5 * time.Second

// refetch sets damaged metadata aside if other nodes have a copy. erased means that the directory
// is empty. The node acts on no state before awaitLeader returns, and that state is at least as new
// as the lost one.
func (c *Cluster) refetch(ctx context.Context, form *formation, damage error, erased bool) error {
	if c.network != nil && c.recalled.Checksum == 0 && len(c.peers()) == 0 {
		form.probeConfigured(ctx)
		if len(c.peers()) == 0 {
			if _, err := form.awaitCallers(ctx, callWait); err != nil {
				return err
			}
		}
	}
	if c.network == nil || len(c.peers()) == 0 {
		return fmt.Errorf("%w; %s", damage, loneRemedy)
	}
	c.log.Error("the metadata of this node is set aside, and fetched from the other nodes", "error", damage)
	c.refetched = true
	dir, mark := c.opts.Meta.Dir, c.opts.ReplicaMark
	if _, lost := os.Stat(mark); erased && lost != nil && mark != "" {
		// The mark may have gone with the directory, and the journal too.
		if err := errors.Join(os.MkdirAll(dir, 0o700), durable.Replace(mark, nil, 0o600)); err != nil {
			return err
		}
	}
	return meta.SetAside(dir)
}

// MetadataDamage is like [meta.Group.Damage], but includes damage found at startup.
func (c *Cluster) MetadataDamage() (found int64, left error) {
	if found, left = c.meta.Damage(); c.refetched {
		found++
	}
	return found, left
}

// knownMembers returns the members of the metadata group, and the nodes of the roster while the log
// is being fetched.
func (c *Cluster) knownMembers() ([]meta.Member, error) {
	members, err := c.meta.Members()
	if c.meta.Fenced() != nil {
		for _, id := range c.peers() {
			if !slices.ContainsFunc(members, func(m meta.Member) bool { return m.ID == id }) {
				members = append(members, meta.Member{ID: id})
			}
		}
	}
	return members, err
}
