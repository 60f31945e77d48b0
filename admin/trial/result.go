package trial

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/brokerd/brokerd/admin/check"
	"github.com/brokerd/brokerd/admin/migrate"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// tracingPatience is how long a start waits for the job to switch tracing on.
const tracingPatience = time.Minute

// awaitTracing fails for each switch that the job has not seen on in time. The job switches on only
// after it has all its queues.
func (s *Service) awaitTracing(ctx context.Context, id string, result *check.Report) {
	ctx, cancel := context.WithTimeout(ctx, tracingPatience)
	defer cancel()
	pending := func(sw traceSwitch) bool { return sw.State == foundOff || sw.State == requested }
	r := recordIn(s.broker.State())
	for r.Phase == running && slices.ContainsFunc(r.Switches, pending) && tasks.Sleep(ctx, tick) {
		r = recordIn(s.broker.State())
	}
	switch {
	case r.Source.ID != id:
		result.Failf("%v", errSuperseded)
	case r.Stopped != "":
		result.Failf("the trial has ended early: %s", r.Stopped)
	case r.Phase == running:
		for _, sw := range r.Switches {
			if pending(sw) {
				result.Failf("node %s does not trace vhost '%s' yet; the trial keeps trying", sw.Node, sw.VHost)
			}
		}
	}
}

// sweep removes the queues of a trial that RabbitMQ still has, as it does until it gives up a broken
// connection. It then reports those that remain, and their bindings.
func sweep(ctx context.Context, src *migrate.Source, result *check.Report) error {
	api := src.API()
	defer api.Close()
	queues, err := ownQueues(ctx, src, api)
	if len(queues) > 0 {
		// Not each release deletes an exclusive queue, so the second list decides.
		_ = api.Delete(ctx, "connections/username/"+url.PathEscape(src.ID))
		for _, q := range queues {
			_ = api.Delete(ctx, "queues/"+url.PathEscape(q.VHost)+"/"+url.PathEscape(q.Name))
		}
		queues, err = ownQueues(ctx, src, api)
	}
	if err != nil {
		return err
	}
	for _, q := range queues {
		result.Failf("%v is still at RabbitMQ", q)
	}
	for _, vhost := range src.VHosts {
		var bindings []struct{ Destination string }
		err := api.Get(ctx, "exchanges/"+url.PathEscape(vhost)+"/"+traceExchange+"/bindings/source", &bindings)
		if err != nil && !migrate.Refused(err, http.StatusNotFound) {
			return err
		}
		for _, b := range bindings {
			if strings.HasPrefix(b.Destination, src.ID) {
				result.Failf("%v is still bound to %s at RabbitMQ", check.Queue(vhost, b.Destination), traceExchange)
			}
		}
	}
	return nil
}

func ownQueues(ctx context.Context, src *migrate.Source, api migrate.API) ([]check.Object, error) {
	var all []struct{ VHost, Name string }
	err := api.Get(ctx, "queues?disable_stats=true&columns=vhost,name", &all)
	var own []check.Object
	for _, q := range all {
		if strings.HasPrefix(q.Name, src.ID) {
			own = append(own, check.Queue(q.VHost, q.Name))
		}
	}
	return own, err
}

// sweepOrFail is sweep for the job, which tries again after any error.
func sweepOrFail(ctx context.Context, src *migrate.Source) error {
	var result check.Report
	if err := sweep(ctx, src, &result); err != nil {
		return err
	}
	return check.Err(result.Proto())
}

// checkEnded answers a stop that comes after the end. The trial has given up its login by then, so
// only from, the URL with an operator's login, lets it look again and do the rest.
func (s *Service) checkEnded(ctx context.Context, r *record, from string) (*adminv1.Check, error) {
	var result check.Report
	there := check.Object{Kind: "RabbitMQ at", Name: r.Source.From}
	const remedy = "repeat the command with --from and an administrator's login"
	switch {
	case from != "":
		src, err := r.Source.WithLoginOf(ctx, from)
		if err != nil {
			result.Unchecked(there, err)
		} else if err := s.putBackAgain(ctx, r, &src, &result); err != nil {
			return nil, err
		}
	case r.Error != "" || r.HasUser || slices.ContainsFunc(r.Switches, traceSwitch.owed):
		result.Unchecked(there, errors.New("the trial has ended without proof that it is as before; "+remedy))
	default: // nothing that the trial could do has outlived its last check
		result.LeaveOut(there, 0, "it was checked when the trial ended; to check it again, "+remedy)
	}
	return result.Proto(), nil
}

// putBackAgain does what the job has left undone, reads the result, and corrects the record.
func (s *Service) putBackAgain(ctx context.Context, r *record, src *migrate.Source, result *check.Report) error {
	t := tracing{source: src, switches: r.Switches}
	if err := t.putBack(ctx); err != nil {
		result.Unchecked("tracing", err)
	}
	t.check(ctx, result)
	hasUser := !dismissAndCheck(ctx, src, result)
	if err := sweep(ctx, src, result); err != nil {
		result.Unchecked("the trial's queues", err)
	}
	return s.change(ctx, func(stored *record, _ *meta.State) error {
		if stored.Source.ID != src.ID {
			return errSuperseded
		}
		stored.Switches, stored.HasUser, stored.Error = t.switches, hasUser, ""
		if err := check.Err(result.Proto()); err != nil {
			stored.Error = err.Error()
		}
		return nil
	})
}

// check fails for what is still owed. It only announces tracing that the trial has seen off, because
// an operator has switched that on.
func (t *tracing) check(ctx context.Context, result *check.Report) {
	for _, sw := range t.switches {
		if sw.owed() {
			result.Failf("node %s may still trace vhost '%s': run %s", sw.Node, sw.VHost, sw.remedy())
		}
	}
	err := t.visit(ctx, func(sw *traceSwitch, v *vhostInfo, _ migrate.API) error {
		if v != nil && v.Tracing {
			result.LeaveOut(check.Object{Kind: "the tracing at node", VHost: sw.VHost, Name: sw.Node}, 0, "somebody else has switched it on")
		}
		return nil
	}, foundOff, released)
	if err != nil {
		result.Unchecked("tracing", err)
	}
}

// dismissAndCheck deletes the trial's user with another login, and reports whether it is gone.
func dismissAndCheck(ctx context.Context, src *migrate.Source, result *check.Report) bool {
	api := src.API()
	defer api.Close()
	user := check.Object{Kind: "RabbitMQ's user", Name: src.ID}
	failure := src.Dismiss(ctx)
	switch err := api.Get(ctx, "users/"+url.PathEscape(src.ID), nil); {
	case migrate.Refused(err, http.StatusNotFound):
		return true
	case err != nil:
		result.Unchecked(user, err)
	case failure != nil:
		result.Failf("%v", failure)
	default:
		result.Failf("%v still exists", user)
	}
	return false
}

// checkCleared compares this cluster with what a clear has promised.
func (r *record) checkCleared(ctx context.Context, state *meta.State) *adminv1.Check {
	var result check.Report
	for _, name := range r.Clearing {
		o, v := check.Object{Kind: "vhost", Name: name}, state.VHost(name)
		i := slices.IndexFunc(r.Before, func(v vhostRules) bool { return v.VHost.Name == name })
		// Without an ID, a vhost that has returned looks like the one that was deleted.
		if r.owns(v) && (i < 0 || r.Imported[name].ID != 0) {
			result.Failf("%v of the trial still exists", o)
		}
		if i < 0 {
			continue
		}
		if v == nil {
			result.Failf("%v has not returned", o)
			continue
		}
		for _, rule := range r.Before[i].missingIn(state) {
			result.Failf("%v lacks its former %s", o, rule)
		}
	}
	doomed, spared := r.addedUsers(ctx, state)
	for _, name := range doomed {
		result.Failf("user '%s' of the trial still exists", name)
	}
	for _, name := range spared {
		result.LeaveOut(check.Object{Kind: "user", Name: name}, 0, "it runs this command, or has access to a vhost that stays")
	}
	return result.Proto()
}

// missingIn names the rules that the vhost does not have, but for those of deleted users.
func (v *vhostRules) missingIn(s *meta.State) (list []string) {
	now := rulesOf(s, []string{v.VHost.Name})[0].names(s)
	return slices.DeleteFunc(v.names(s), func(name string) bool { return slices.Contains(now, name) })
}

func (v *vhostRules) names(s *meta.State) (list []string) {
	for _, command := range v.commands(s) {
		switch c := command.(type) {
		case meta.SetPermission:
			list = append(list, fmt.Sprintf("permission of user '%s'", c.Permission.User))
		case meta.SetTopicPermission:
			list = append(list, fmt.Sprintf("topic permission of user '%s' for '%s'", c.TopicPermission.User, c.TopicPermission.Exchange))
		case meta.PutPolicy:
			list = append(list, fmt.Sprintf("policy '%s'", c.Policy.Name))
		case meta.PutParameter:
			list = append(list, fmt.Sprintf("%s '%s'", c.Parameter.Component, c.Parameter.Name))
		}
	}
	return list
}
