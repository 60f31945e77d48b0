package meta

import (
	"bytes"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestAssignmentsAndAuthorsSurviveASnapshot(t *testing.T) {
	t.Parallel()
	kept, released, a, b := JobKey{Name: "kept"}, JobKey{Name: "released"}, Owner{"a", 1}, Owner{"b", 1}
	author, tx := Author{"pat", true}, newTxn(newState())
	for _, c := range []Command{
		AssignJobs{[]Assignment{{kept, a, 0}, {released, a, 0}}},
		AssignJobs{[]Assignment{{kept, b, 0}, {released, Owner{}, 1}}}, // the first has lost a race
		PutParameter{Parameter{Name: "p", Author: author, Revision: 7}},
		CountMoved{Parameter{Name: "p", Revision: 7, Moved: 5}},
		CountMoved{Parameter{Name: "p", Revision: 7, Moved: 4}},
		CountMoved{Parameter{Name: "p", Revision: 6, Moved: 9}},
		CountMoved{Parameter{Name: "deleted", Moved: 9}},
	} {
		if _, err := c.apply(tx); err != nil || versionOf(c) != FeatureJobs {
			t.Fatalf("%v: version %d, %v", c, versionOf(c), err)
		}
	}
	var snapshot bytes.Buffer
	testmust.Succeed(t, writeSnapshot(&snapshot, tx.commit(1)))
	s, err := readSnapshot(&snapshot, CommandVersion)
	testmust.Succeed(t, err)
	if p := s.Parameter("", "", "p"); p.Revision != 7 || p.Moved != 5 {
		t.Errorf("got %+v, want revision 7 with 5 moved", p)
	}
	if got := s.Assignment(kept); *got != (Assignment{kept, a, 1}) || s.Assignment(released) != nil || s.Parameter("", "", "p").Author != author {
		t.Errorf("got %v, %v and %v", got, s.Assignment(released), s.Parameter("", "", "p"))
	}
}
