package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/cluster/membership"
	. "github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// copyOf restarts node i, and returns another machine with a copy of its data.
func (c *three) copyOf(i int) *testcluster.Node {
	c.stop(i)
	second := c.Nodes[i].Namesake(orPanic(c.Nodes[i].CopyData()))
	c.start(i)
	c.agree()
	return second
}

// startUntil starts n in the background, and waits until its socket says that it waits for text.
func startUntil(t *testing.T, n *testcluster.Node, text string) {
	t.Helper()
	go func() { _ = n.Start() }() // Running tells
	testwait.Until(t, "a node that waits for "+text, func() bool {
		_, err := n.Admin().CheckHealth(t.Context(), &adminv1.CheckHealthRequest{})
		return err != nil && strings.Contains(err.Error(), text)
	})
}

// finds reports whether a check of the doctor has a finding with text.
func finds(t *testing.T, n *testcluster.Node, check, text string) bool {
	r := orPanic(n.Admin().Diagnose(t.Context(), &adminv1.DiagnoseRequest{Checks: []string{check}}))
	return slices.ContainsFunc(r.GetFindings(), func(f *adminv1.Finding) bool { return strings.Contains(f.GetFinding()+f.GetEvidence(), text) })
}

func TestSecondProcess(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	onThree(t, "a copy stays out", (*three).testCopyStaysOut)
	onThree(t, "an empty namesake stays out", (*three).testNamesakeStaysOut)
	onThree(t, "an operator frees a copy", (*three).testCopyIsFreed)
	onThree(t, "a replaced member ends", (*three).testReplacedMemberEnds)
}

func (c *three) testCopyStaysOut(t *testing.T) {
	c.channel(t, 2).declare("jobs", nil)
	second := c.copyOf(2)
	c.channel(t, 0).send("", "jobs", nil, "a hat")
	startUntil(t, second, "an operator")
	if !finds(t, c.Nodes[0], "second_processes", second.Host()) {
		t.Error("the doctor does not name the copy")
	}

	// Now only the copy's directory remembers, and its place is vacant.
	c.stopAll()
	second.Kill()
	c.startBoth(0, 1)
	startUntil(t, second, "an operator")
	testwait.Until(t, "a finding", func() bool { return finds(t, c.Nodes[0], "second_processes", second.Host()) })
	c.start(2)
	c.expect(2, "jobs", "a hat")

	noError(t, second.Stop())
	time.Sleep(time.Minute + time.Second)
	if finds(t, c.Nodes[0], "second_processes", "") {
		t.Error("the finding outlasts the copy")
	}
}

func (c *three) testNamesakeStaysOut(t *testing.T) {
	testwait.Long(t)
	member, old := c.Nodes[2], c.id(2)
	second := member.Clone(t.TempDir())
	startUntil(t, second, "an operator")
	if !finds(t, c.Nodes[0], "second_processes", "but not its data") {
		t.Error("the doctor does not name the process")
	}
	noError(t, second.Stop())

	// The member's address leads to that volume now, as after the change of a disk.
	c.stop(2)
	member.Config.DataDir = second.Config.DataDir
	startUntil(t, member, "an operator")
	c.stop(2)
	noError(t, c.node(0).Broker().Cluster().RemoveNode(t.Context(), old, false))
	c.start(2)
}

func (c *three) testCopyIsFreed(t *testing.T) {
	testwait.Long(t)
	second := c.copyOf(2)
	startUntil(t, second, "an operator")
	noError(t, second.Stop())

	apart := c.Nodes[2].Namesake(orPanic(second.CopyData()))
	apart.Config.Cluster.Join = nil
	orPanic(Recover(apart.Offline()))
	noError(t, apart.Start())

	c.stop(2)
	noError(t, os.Remove(filepath.Join(second.Config.DataDir, membership.SecondMarkName)))
	noError(t, second.Start())
}

// A copy of a member that no node reaches looks like a restored machine.
func (c *three) testReplacedMemberEnds(t *testing.T) {
	testwait.Long(t)
	member, second := c.Nodes[2], c.copyOf(2)
	c.Isolate(member)
	c.Cut(member, second)
	noError(t, second.Start())
	c.Heal()
	testwait.Until(t, "the end of the former member", func() bool { return errors.Is(member.Failure(), membership.ErrSecondProcess) })
	_ = member.Stop() // waits for its end
	if !second.Running() {
		t.Fatalf("the copy has ended too: %v", second.Failure())
	}
	noError(t, second.Stop())
	startUntil(t, member, "an operator")
}

func TestDoctorNamesStrayDirectory(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		volume := t.TempDir()
		onVolume := func(cfg *config.Config) {
			cfg.DataDir = filepath.Join(volume, "rabbit@"+cfg.Node.Name, "brokerd")
			cfg.Reread = func() (*config.Config, error) { return cfg, nil }
		}
		c := testcluster.Start(t, 2, onVolume)
		if finds(t, c.Nodes[0], "stray_directories", "") {
			t.Error("the directory of another member counts as stray")
		}
		stray := testcluster.StartOne(t, onVolume)
		if !finds(t, c.Nodes[0], "stray_directories", stray.Config.DataDir) {
			t.Error("the doctor does not name the stray directory")
		}
	})
}
