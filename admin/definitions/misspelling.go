package definitions

import (
	"slices"
	"strings"

	clusterpolicy "github.com/brokerd/brokerd/cluster/policy"
	"github.com/brokerd/brokerd/internal/spelling"
)

// MeantArgument returns the argument of Queues or Exchanges that name probably misspells. It returns ""
// if name is right, or so unlike all that it may be an application's own.
func MeantArgument(k Kind, name string) string {
	return itemShapes[k].fields["arguments"].meant(name)
}

// meant is MeantArgument for the arguments that s describes.
func (s *shape) meant(name string) string {
	if s.fields[name] != nil {
		return ""
	}
	bare := []byte(strings.TrimPrefix(strings.ToLower(name), "x-"))
	names := s.names()
	for edits := range 3 {
		for _, known := range names {
			if spelling.Within(bare, []byte(strings.TrimPrefix(known, "x-")), edits) {
				return known
			}
		}
	}
	return ""
}

// MeantPolicyKey returns the key of policies that is most like name, or "" if name is right or like none.
func MeantPolicyKey(name string) string {
	known := clusterpolicy.Keys()
	if slices.Contains(known, name) || clusterpolicy.IsMirroring(name) {
		return ""
	}
	return nearest(name, known)
}

// meantKeys returns advice for the value of the error with which the broker refuses unknown keys of a
// policy, and "" for any other value.
func meantKeys(value string) (advice string) {
	keys, unknown := strings.CutPrefix(value, "unrecognised ")
	if !unknown {
		return ""
	}
	for key := range strings.SplitSeq(keys, ", ") {
		if meant := MeantPolicyKey(key); meant != "" {
			advice += "; did you mean " + meant + "?"
		}
	}
	return advice
}
