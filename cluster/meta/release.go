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

	NewestRelease Release = CommandVersion
)

var releaseNames = map[Release]string{Release03: "0.3.0", Release04: "0.4.0", Release05: "0.5.0", Release06: "0.6.0"}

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
// empty before FeatureLevels.
func (s *State) ClosedBy() string { return s.closedBy }

// Upgraded reports whether s has another behaviour than old, or allows other formats.
func (s *State) Upgraded(old *State) bool {
	return s.behaviour != old.behaviour || s.version != old.version && s.version > uint32(Release03)
}

// SetBehaviour sets State.Behaviour, and allows all formats of this release. Cause is for ClosedBy.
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
	oldest, ran := uint32(CommandVersion), false
	for n := range s.Nodes() {
		oldest, ran = min(oldest, n.CommandVersion), ran || n.Incarnation > 0
	}
	switch {
	case s.version >= uint32(Release04):
	case oldest == CommandVersion && !ran:
		return SetBehaviour{NewestRelease, "the creation of the cluster"}
	case oldest == uint32(Release04):
		return markRelease04{}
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

// raise takes note of the version of an entry, before its commands are applied.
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

// describe names a command that has closed the way back.
func (c actedCommand) describe() (text string) {
	switch c := c.Command.(type) {
	case SetBehaviour:
		text = c.Cause
	case PauseQueue:
		text = "the pause of a queue"
	case PutPolicy:
		text = fmt.Sprintf("policy %q in vhost %q", c.Policy.Name, c.Policy.VHost)
	}
	if text = cmp.Or(text, "the command "+reflect.TypeOf(c.Command).Name()); c.actor != "" {
		text += fmt.Sprintf(" by %q", c.actor)
	}
	return text
}

// A hold is a parameter, so that earlier releases keep it. Definitions do not include it.
const holdComponent, holdName = "upgrade", "hold"

// Hold returns the command that sets State.Held. Ending no hold fails with ErrNoParameter.
func Hold(on bool) Command {
	if on {
		return PutParameter{Parameter{Component: holdComponent, Name: holdName, Value: []byte("true")}}
	}
	return DeleteParameter{Component: holdComponent, Name: holdName}
}

// Held reports whether Require refuses the features that would close the way back.
func (s *State) Held() bool { return s.Parameter("", holdComponent, holdName) != nil }
