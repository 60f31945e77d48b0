package migrate

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// maxAsked bounds the users whose connections one survey asks for.
const maxAsked = 50

// connection is a row of RabbitMQ's lists of connections.
type connection struct {
	Name                  string
	VHost, User, Protocol maybe[string]
	Channels              maybe[int]
	Properties            maybe[struct {
		Name    string `json:"connection_name"`
		Product string
	}] `json:"client_properties"`
}

// readTracked returns the present connections of RabbitMQ 4.3, and the number of those that it could
// not find. That release takes liveConnections from its statistics, which lag or are switched off. Only
// the total, and the list of each user, still come from its tracking. listed suggests the users.
func (m *management) readTracked(ctx context.Context, listed []connection) (tracked []connection, unfound int, _ error) {
	found := make(map[string]bool)
	ask := func(user string) error {
		var rows []connection
		err := m.get(ctx, "connections/username/"+url.PathEscape(user), &rows)
		for _, c := range rows {
			if !found[c.Name] {
				found[c.Name] = true
				tracked = append(tracked, c)
			}
		}
		return err
	}
	var overview struct {
		Totals struct{ Connections int } `json:"object_totals"`
	}
	// The migration's own connections come and go, so they are read before and after the total.
	if err := ask(m.login.User); err != nil {
		return nil, 0, err
	}
	if err := m.get(ctx, "overview?disable_stats=true&columns=object_totals", &overview); err != nil {
		return nil, 0, err
	}
	missing := func() int { return max(0, overview.Totals.Connections-len(tracked)) }
	users := []string{m.login.User}
	suggest := func(user string) {
		if user != "" && len(users) < maxAsked && !slices.Contains(users, user) {
			users = append(users, user)
		}
	}
	for _, c := range listed {
		suggest(c.User.value)
	}
	for i, complete := 0, false; i < len(users) && missing() > 0; i++ {
		if err := ask(users[i]); err != nil {
			return nil, 0, err
		}
		if complete || i < len(users)-1 || missing() == 0 {
			continue
		}
		var all []struct{ Name string }
		if err := m.get(ctx, "users?columns=name", &all); err != nil {
			return nil, 0, err
		}
		for _, u := range all {
			suggest(u.Name)
		}
		complete = true
	}
	// The statistics describe the connections of users who were not asked.
	others := 0
	for _, c := range listed {
		if !found[c.Name] && !slices.Contains(users, c.User.value) {
			found[c.Name] = true
			others++
		}
	}
	return tracked, max(0, missing()-others), nil
}

// unlisted stands for connections of which RabbitMQ reveals only the number. They may be in any vhost.
func unlisted(n int) *adminv1.MigrationClient {
	return &adminv1.MigrationClient{Name: fmt.Sprintf("(%d that RabbitMQ counts, but does not list)", n), Role: roleUnknown}
}
