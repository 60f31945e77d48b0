package meta

import (
	"cmp"
	"fmt"
	"reflect"
	"time"

	"github.com/hashicorp/raft"

	"github.com/brokerd/brokerd/internal/planted"
	metav1 "github.com/brokerd/brokerd/proto/meta/v1"
)

// A cluster has the behaviour of one release, whichever its nodes run. Releases before FeatureLevels
// cannot store that, and must go on reading the metadata. So until the first command of that version,
// the behaviour is that of the oldest release that can read the metadata. That command makes it
// explicit; see txn.raise and Group.versionFor.

// Release identifies a release by the greatest version of commands that it knows.
type Release uint32

// The releases whose behaviour a cluster can have. Earlier ones count as the first.
const (
	Release03 Release = 13
	Release04 Release = 16
	Release05 Release = 17
	Release06 Release = 18
	Release07 Release = 19
	Release08 Release = 20

	NewestRelease Release = CommandVersion
)

var releaseNames = map[Release]string{
	Release03: "0.3.0", Release04: "0.4.0", Release05: "0.5.0", Release06: "0.6.0", Release07: "0.7.0",
	Release08: "0.8.0",
}

// String returns a name such as "0.4.0".
func (r Release) String() string { return releaseNames[r] }

// ParseRelease is the inverse of String. Errors: ErrInvalidArgument.
func ParseRelease(name string) (Release, error) {
	for r, its := range releaseNames {
		if its == name {
			return r, nil
		}
	}
	return 0, fmt.Errorf("%w: the behaviour %q is unknown: want a release from %s to %s", ErrInvalidArgument, name, Release03, NewestRelease)
}

// OldestReader returns the oldest release that can read the metadata.
func (s *scalars) OldestReader() Release {
	r := max(Release(s.version), Release03)
	for r < NewestRelease && r.String() == "" {
		r++
	}
	return r
}

// Behaviour returns the release whose behaviour the cluster has. Package upgrade says what that means.
func (s *scalars) Behaviour() Release {
	if planted.On(planted.NewestBehaviour) {
		return NewestRelease
	}
	if s.behaviour != 0 {
		return s.behaviour
	}
	return s.OldestReader()
}

// ClosedBy describes the change since which releases before OldestReader refuse the metadata. It is
// empty while the cluster can go back to the earlier release whose behaviour it has.
func (s *State) ClosedBy() string {
	if r := s.OldestReader(); r < NewestRelease && r == s.Behaviour() {
		return ""
	}
	return s.closedBy
}

// Upgraded reports whether s has another behaviour than old, or allows other formats.
func (s *State) Upgraded(old *State) bool {
	formats := s.version != old.version && s.version > uint32(Release03)
	origin := s.parameters != old.parameters && s.Ran05() != old.Ran05()
	return s.behaviour != old.behaviour || formats || origin
}

// SetBehaviour sets State.Behaviour, and allows all formats of that release, and at least those of
// FeatureLevels. Cause is for ClosedBy.
type SetBehaviour struct {
	Release Release
	Cause   string
}

func (c SetBehaviour) apply(t *txn) (Result, error) {
	t.behaviour = c.Release
	return Result{}, nil
}

func (c SetBehaviour) encode() *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_SetBehaviour{SetBehaviour: &metav1.SetBehaviour{Release: uint32(c.Release), Cause: c.Cause}}}
}

// markRelease04 is a no-op that only 0.4.0 and later can read.
type markRelease04 struct{ PinQueues }

// FirstBehaviour returns the command that a node must commit before it registers, or nil. Its
// start erases the evidence: a cluster in which no node has run is new, and one whose nodes have all
// run 0.4.0 has that behaviour even if it has used none of its commands. s must be up to date.
func (s *State) FirstBehaviour() Command {
	oldest, ran := s.oldestNode()
	switch {
	case s.version >= uint32(Release04):
	case oldest >= Release05 && !ran:
		return SetBehaviour{oldest, "the creation of the cluster"}
	case oldest == Release04:
		return markRelease04{}
	}
	return nil
}

// oldestNode returns the oldest release among this node and the registered ones, and whether any of
// those has run.
func (s *State) oldestNode() (oldest Release, ran bool) {
	oldest = NewestRelease
	for n := range s.Nodes() {
		oldest = min(oldest, Release(n.CommandVersion))
		ran = ran || n.Incarnation > 0
	}
	return oldest, ran
}

// Ran05 reports whether the cluster has come from nodes of 0.5.0 without finishing that upgrade. That
// release makes some of its changes at once, and such a cluster keeps them.
func (s *State) Ran05() bool { return s.Parameter("", upgradeComponent, ran05Name) != nil }

// SetRan05 returns the command that sets Ran05.
func SetRan05() Command { return setFlag(ran05Name, true) }

// NoteRan05 returns the command that brings Ran05 up to date, or nil. Like FirstBehaviour, it must
// precede the registration. It fails with ErrNoParameter if another node was faster.
func (s *State) NoteRan05() Command {
	switch oldest, ran := s.oldestNode(); {
	case !ran || s.Behaviour() >= Release05:
	case oldest == Release05 && !s.Ran05():
		return SetRan05()
	case oldest < Release05 && s.Ran05(): // it has gone back since
		return setFlag(ran05Name, false)
	}
	return nil
}

// versionFor is versionOf for a command that is about to be proposed. One that closes the way back
// gets at least FeatureLevels, or it would change an implicit behaviour.
func (g *Group) versionFor(c Command) uint32 {
	version, s := versionOf(c), g.State()
	if _, marks := c.(markRelease04); !marks && s.closes(version) && g.opts.Version >= FeatureLevels && s.Knows(FeatureLevels) {
		return max(version, FeatureLevels)
	}
	return version
}

// closes reports whether a command of this version makes another release refuse the metadata.
func (s *scalars) closes(version uint32) bool {
	return version > s.version && Release(version) > s.OldestReader()
}

// WouldClose reports whether c, if it succeeds, makes another release refuse the metadata.
func (s *State) WouldClose(c Command) bool {
	return s.version < CommandVersion && s.closes(versionOf(c))
}

// Needs reports whether only the nodes with f can apply c.
func Needs(c Command, f Feature) bool { return versionOf(c) >= f }

// Permits returns the error with which the leader would refuse c for its version, or nil.
func (s *State) Permits(c Command) error {
	if version := versionOf(c); version > s.version {
		return s.Require(version)
	}
	return nil
}

// raise takes note of the version of an entry, before its commands are applied. It cannot depend on
// their outcome, because an older release stops at the entry itself; see Group.rehearse.
func (t *txn) raise(version uint32, l *raft.Log, commands []actedCommand) {
	if version >= FeatureLevels && t.closes(version) {
		t.behaviour = t.Behaviour()
		for _, c := range commands {
			if t.closes(versionOf(c.Command)) {
				t.closedBy = c.describe() + " at " + l.AppendedAt.UTC().Format(time.RFC3339)
				break
			}
		}
	}
	t.version = max(t.version, version)
}

// describe names a command that has closed the way back. The text is state, so it must stay the same
// for the entries that an earlier release applies.
func (c actedCommand) describe() (text string) {
	switch c := c.Command.(type) {
	case SetBehaviour:
		text = c.Cause
	case WhilePaired:
		text = "a change at the primary"
	case Transaction:
		text = "a file of definitions"
	case PauseQueue:
		text = "the pause of a queue"
	case SetExchangeArguments:
		text = "the alteration of an exchange"
	case SetQueueArguments:
		if c.Replaces != 0 {
			text = "the alteration of a queue"
		}
	case PutPolicy:
		text = fmt.Sprintf("policy %q in vhost %q", c.Policy.Name, c.Policy.VHost)
	}
	if text = cmp.Or(text, "the command "+reflect.TypeOf(c.Command).Name()); c.actor != "" {
		text += fmt.Sprintf(" by %q", c.actor)
	}
	return text
}

// The flags of an upgrade are parameters, so that earlier releases keep them. Definitions do not
// include them.
const upgradeComponent, holdName, ran05Name = "upgrade", "hold", "ran-0.5.0"

func setFlag(name string, on bool) Command {
	if on {
		return PutParameter{Parameter{Component: upgradeComponent, Name: name, Value: []byte("true")}}
	}
	return DeleteParameter{Component: upgradeComponent, Name: name}
}

// Hold returns the command that sets State.Held. Ending no hold fails with ErrNoParameter.
func Hold(on bool) Command { return setFlag(holdName, on) }

// Held reports whether Require refuses the features that would close the way back.
func (s *State) Held() bool { return s.Parameter("", upgradeComponent, holdName) != nil }
