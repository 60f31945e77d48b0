package trial

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/shell"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// vhostRules is all that an empty vhost has.
type vhostRules struct {
	VHost            meta.VHost
	Permissions      []*meta.Permission
	TopicPermissions []*meta.TopicPermission
	Policies         []*meta.Policy
	Parameters       []*meta.Parameter
}

func rulesOf(s *meta.State, vhosts []string) (list []vhostRules) {
	for _, name := range vhosts {
		if v := s.VHost(name); v != nil {
			list = append(list, vhostRules{*v, slices.Collect(s.PermissionsIn(name)), slices.Collect(s.TopicPermissionsIn(name)),
				slices.Collect(s.PoliciesIn(name)), slices.Collect(s.ParametersIn(name))})
		}
	}
	return list
}

// commands returns what gives a new vhost the rules, but for those of deleted users.
func (v *vhostRules) commands(s *meta.State) (list []meta.Command) {
	for _, p := range v.Permissions {
		if s.User(p.User) != nil {
			list = append(list, meta.SetPermission{Permission: *p})
		}
	}
	for _, p := range v.TopicPermissions {
		if s.User(p.User) != nil {
			list = append(list, meta.SetTopicPermission{TopicPermission: *p})
		}
	}
	for _, p := range v.Policies {
		list = append(list, meta.PutPolicy{Policy: *p})
	}
	for _, p := range v.Parameters {
		list = append(list, meta.PutParameter{Parameter: *p})
	}
	return list
}

func (r *record) noteImported(s *meta.State) {
	r.Imported = make(map[string]meta.VHost)
	for _, name := range r.Source.VHosts {
		if v := s.VHost(name); v != nil {
			r.Imported[name] = *v
		}
	}
}

// noteAdded makes a baseline of the users that a start has added before it failed or was interrupted.
func (r *record) noteAdded(s *meta.State) {
	if base := baseline(nil).withUsers(r.Source.ID, r.Adding, s); len(base) > 0 {
		r.baseline = base.encode()
	}
}

// owns reports whether a vhost is the trial's, and not a later one of the same name.
func (r *record) owns(v *meta.VHost) bool {
	if v == nil || !slices.Contains(r.Source.VHosts, v.Name) {
		return false
	}
	imported, ok := r.Imported[v.Name]
	return r.Imported == nil || (ok && imported.ID == v.ID)
}

// Clear deletes the trial's vhosts and users, checks that, and only then deletes its record. Copies can
// be anywhere in a vhost: in queues, delayed exchanges, deduplication keys and undo. Clear can be
// repeated after any failure.
func (s *Service) Clear(ctx context.Context) (*adminv1.Check, error) {
	if recordIn(s.broker.State()).Phase == 0 {
		return nil, nil
	}
	var decided record
	err := s.change(ctx, func(r *record, state *meta.State) error {
		if r.active() {
			return fmt.Errorf("the trial has not ended: run %s first", shell.Offer(state.ClusterID(), "migrate trial stop"))
		}
		for v := range state.VHosts() {
			if !r.owns(v) || slices.Contains(r.Clearing, v.Name) {
				continue
			}
			if v.Protected && !r.Imported[v.Name].Protected {
				return fmt.Errorf("vhost '%s' has been protected from deletion since the import", v.Name)
			}
			r.Clearing = append(r.Clearing, v.Name)
		}
		decided = *r
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, vhost := range decided.Clearing {
		if err := s.clearVHost(ctx, &decided, vhost); err != nil {
			return nil, fmt.Errorf("vhost '%s': %w", vhost, err)
		}
	}
	doomed, _ := decided.addedUsers(ctx, s.broker.State())
	for _, name := range doomed {
		if err := s.broker.Admin().DeleteUser(ctx, name); err != nil && !errors.Is(err, meta.ErrNoUser) {
			return nil, fmt.Errorf("user '%s': %w", name, err)
		}
	}
	result := decided.checkCleared(ctx, s.broker.State())
	if check.Err(result) != nil {
		return result, nil
	}
	return result, s.change(ctx, func(r *record, _ *meta.State) error {
		if r.Source.ID == decided.Source.ID {
			*r = record{}
		}
		return nil
	})
}

// addedUsers returns the users that the trial has added, and that were not changed here. They would
// outlive their deletion at RabbitMQ. The caller and those with access to a vhost are spared.
func (r *record) addedUsers(ctx context.Context, state *meta.State) (doomed, spared []string) {
	base, needed := decodeBaseline(state.Migration().Seen), map[string]bool{membership.ActorOf(ctx): true}
	for p := range state.Permissions() {
		needed[p.User] = true
	}
	for u := range state.Users() {
		switch {
		case !base.has(userID(r.Source.ID, u)):
		case needed[u.Name]:
			spared = append(spared, u.Name)
		default:
			doomed = append(doomed, u.Name)
		}
	}
	return doomed, spared
}

func (s *Service) clearVHost(ctx context.Context, r *record, name string) error {
	admin := s.broker.Admin()
	if v := s.broker.State().VHost(name); r.owns(v) {
		unprotected := *v
		unprotected.Protected = false
		if _, err := admin.PutVHost(ctx, unprotected); err != nil {
			return err
		}
		if err := admin.DeleteVHost(ctx, name); err != nil {
			return err
		}
	}
	i := slices.IndexFunc(r.Before, func(v vhostRules) bool { return v.VHost.Name == name })
	if i < 0 {
		return nil
	}
	if _, err := admin.PutVHost(ctx, r.Before[i].VHost); err != nil {
		return err
	}
	for _, command := range r.Before[i].commands(s.broker.State()) {
		if _, err := s.broker.Cluster().Propose(ctx, command); err != nil {
			return err
		}
	}
	return nil
}
