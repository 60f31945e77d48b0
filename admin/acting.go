package admin

import (
	"context"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/membership"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/history"
)

// actor adds the caller's name to ctx, for events.
func actor(ctx context.Context) context.Context {
	c := callerOf(ctx)
	author := meta.Author{Administrator: c.has(administrator)}
	if c.user.Name != "" {
		author.Name = c.user.Key()
	}
	return cluster.WithAuthor(membership.WithActor(ctx, c.user.Name), author)
}

// operator describes the caller for the history of messages.
func operator(ctx context.Context) history.Client {
	c := callerOf(ctx)
	return history.Client{User: c.name(), Connection: c.address}
}

// act opens a vhost with the caller's permissions.
func act(ctx context.Context, broker *cluster.Broker, vhost string) (*cluster.Access, error) {
	if vhost == "" {
		return nil, violation("vhost", "want the name of a virtual host")
	}
	access, err := broker.Act(actor(ctx), callerOf(ctx).as(), vhost)
	return access, toStatus(err)
}

// vhostsFor returns the virtual hosts to query for the caller. The empty name stands for all.
func vhostsFor(ctx context.Context, broker *cluster.Broker, vhost string) (list []string) {
	c := callerOf(ctx)
	if vhost != "" || c.has(monitoring) {
		return []string{vhost}
	}
	for v := range broker.State().VHosts() {
		if c.sees(v.Name, monitoring) {
			list = append(list, v.Name)
		}
	}
	return list
}
