package trial

import (
	"slices"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

// The trial's start was interrupted, so only noteAdded knows its users.
func TestClearNamesWhatIsLeft(t *testing.T) {
	draft := meta.NewDraft(nil)
	apply := func(commands ...meta.Command) {
		for _, c := range commands {
			_, err := draft.Apply(c)
			testmust.Succeed(t, err)
		}
	}
	put := func(name string) meta.Command { return meta.PutVHost{VHost: meta.VHost{Name: name}} }
	access := meta.SetPermission{Permission: meta.Permission{User: "guest", VHost: "former"}}
	apply(put("former"), meta.PutUser{User: meta.User{Name: "guest"}}, access)
	r := &record{Adding: []string{"added"}, Clearing: []string{"former", "new"}}
	r.Source.VHosts, r.Before = r.Clearing, rulesOf(draft.State(), r.Clearing)
	apply(put("new"), meta.PutUser{User: meta.User{Name: "added"}})
	r.noteAdded(draft.State())
	apply(meta.UpdateMigration{Seen: r.baseline})
	want := func(failures ...string) {
		t.Helper()
		if got := r.checkCleared(t.Context(), draft.State()).GetFailures(); !slices.Equal(got, failures) {
			t.Errorf("got %q, want %q", got, failures)
		}
	}

	apply(meta.DeleteVHost{Name: "former"})
	want("user 'added' of the trial still exists", "vhost 'former' has not returned", "vhost 'new' of the trial still exists")
	apply(meta.DeleteVHost{Name: "new"}, meta.DeleteUser{Name: "added"}, put("former"))
	want("vhost 'former' lacks its former permission of user 'guest'")
	apply(access)
	want()
}
