package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/brokerd/brokerd/cluster/network"
	"github.com/brokerd/brokerd/internal/diskread"
	"github.com/brokerd/brokerd/internal/durable"
	"github.com/brokerd/brokerd/internal/tasks"
)

// ErrSecondProcess means that this process, or an earlier one on its data directory, has run beside
// the member whose id or name it has.
var ErrSecondProcess = errors.New("this is a second process of a member")

// SecondMarkName is the file in the data directory of a second process that keeps it out.
const SecondMarkName = "second-process.json"

// secondMark is the content of that file. It binds the directory only as far as that still claims
// the member's place, so a recovered copy and a renamed empty node are free.
type secondMark struct {
	// Node and Cluster are set for a copy of the member's directory.
	Node    string `json:"node,omitempty"`
	Cluster string `json:"cluster,omitempty"`
	Name    string `json:"name"`
	Witness string `json:"witness"` // address of the node that has seen both processes
}

// secondFile returns the path of the mark, or "" for a node that keeps no roster.
func (c *Cluster) secondFile() string {
	if c.opts.RosterFile == "" {
		return ""
	}
	return filepath.Join(filepath.Dir(c.opts.RosterFile), SecondMarkName)
}

// recallSecond reads the mark. It returns ErrSecondProcess for a marked copy, and otherwise reports
// whether the node has run beside a member of its name. The id of the cluster has been recalled.
func (c *Cluster) recallSecond() (namesake bool, err error) {
	if c.network == nil || c.secondFile() == "" {
		return false, nil
	}
	text, err := diskread.File(c.secondFile())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("cluster: %w", err)
	}
	var mark secondMark
	damaged := json.Unmarshal(text, &mark) != nil
	movedOn := c.ID() != "" && mark.Cluster != "" && c.ID() != mark.Cluster
	if damaged || (mark.Node == c.opts.NodeID && !movedOn) {
		c.network.StayOut(network.Identity{Cluster: mark.Cluster, Address: mark.Witness})
		return false, ErrSecondProcess
	}
	return mark.Name == c.describe().DisplayName, nil
}

// markSecond writes the mark after Network.StayOut, and returns the error that explains it.
func (c *Cluster) markSecond(copied bool) error {
	witness := c.network.Witness()
	mark := secondMark{Name: c.describe().DisplayName, Witness: witness.Address}
	if copied {
		mark.Node, mark.Cluster = c.opts.NodeID, witness.Cluster
	}
	text, err := json.Marshal(mark)
	if err == nil && c.secondFile() != "" {
		err = durable.Replace(c.secondFile(), append(text, '\n'), 0o600)
	}
	if err != nil {
		c.log.Error("the data directory cannot be marked as that of a second process: do not start it again", "error", err)
	}
	return fmt.Errorf("%w: %s has seen it beside the running node %s. Stop it. If it is to take that node's place, "+
		"stop both, delete %s, and start this one", ErrSecondProcess, mark.Witness, mark.Name, c.secondFile())
}

// unmarkSecond removes the mark of a node that a cluster has admitted.
func (c *Cluster) unmarkSecond() {
	_ = os.Remove(c.secondFile()) // a mark that stays only forbids this node to replace a member
}

// openAsOnly runs open, unless this turns out to be a second process. That waits until ctx ends: if
// it exited, a supervisor could restart it on a fresh volume until the member happens to be down.
func (c *Cluster) openAsOnly(ctx context.Context, open func(context.Context) error) error {
	if c.network == nil {
		defer c.awaiting.note("")
		return open(ctx)
	}
	opening, cancel := context.WithCancel(ctx)
	defer cancel()
	c.tasks.Spawn(func() {
		tasks.Await(c.network.KeptOut(), opening.Done())
		cancel()
	})
	err := open(opening)
	if err == nil && c.network.TakePlace() {
		c.awaiting.note("")
		c.tasks.Spawn(c.yieldPlace)
		return nil
	}
	if !tasks.Closed(c.network.KeptOut()) {
		return err
	}
	refusal, namesake := errors.AsType[*namesakeError](err)
	reason := c.markSecond(!namesake)
	if namesake && refusal.member.GetAddress() != c.network.Advertised() {
		c.showSecond(ctx)
		return err // at this address it replaces no member, whatever its volume holds
	}
	c.log.Error("this node stays out of its cluster", "error", reason)
	c.awaiting.note("it waits for an operator, because " + reason.Error())
	for {
		c.showSecond(ctx)
		if !tasks.Sleep(ctx, logInterval) {
			return fmt.Errorf("%w: %w", reason, context.Cause(ctx))
		}
	}
}

// showSecond calls the members, so that their doctor names this process.
func (c *Cluster) showSecond(ctx context.Context) {
	addresses := []string{c.network.Witness().Address}
	for _, id := range c.network.Known() {
		addresses = append(addresses, id.Address)
	}
	(&formation{network: c.network}).probe(ctx, addresses)
}

// yieldPlace ends a member whose place another process has taken while it was paused or cut off.
func (c *Cluster) yieldPlace() {
	if !tasks.Await(c.network.KeptOut(), c.tasks.Leaving()) {
		return
	}
	reason := c.markSecond(true)
	if c.opts.Removed != nil {
		c.opts.Removed(reason)
	}
}
