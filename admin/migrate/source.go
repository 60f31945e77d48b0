package migrate

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/brokerd/brokerd/frontend/link"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// Source is the way to a RabbitMQ, for a trial, which imports and reads like a migration but moves
// nothing. It can be stored as JSON, and then contains a password.
type Source struct{ spec }

// WithoutLogin returns a copy that holds no secret.
func (src Source) WithoutLogin() Source {
	src.Login = login{}
	return src
}

// WithLoginOf returns a copy with the login of a URL, if that leads to the same RabbitMQ.
func (src Source) WithLoginOf(ctx context.Context, url string) (Source, error) {
	given, err := parseOptions(&adminv1.MigrationOptions{From: url})
	if err != nil {
		return Source{}, err
	}
	src.From, src.Login = given.From, given.Login
	api := src.management()
	defer api.close()
	remote, err := api.survey(ctx)
	if err != nil {
		return Source{}, err
	}
	return src, src.checkCluster(remote)
}

// Dial connects to a vhost at any node of RabbitMQ.
func (src *Source) Dial(ctx context.Context, s *Service, vhost string) (link.Conn, error) {
	return (&pool{service: s, spec: &src.spec}).dial(ctx, connKey{side: there, vhost: vhost})
}

// DialHere connects to a vhost of this cluster, with all rights.
func (src *Source) DialHere(ctx context.Context, s *Service, vhost string) (link.Conn, error) {
	return (&pool{service: s, spec: &src.spec}).dial(ctx, connKey{side: here, vhost: vhost})
}

// Dismiss deletes the user that Import.CarryOut has added to RabbitMQ.
func (src *Source) Dismiss(ctx context.Context) error {
	api := src.management()
	defer api.close()
	return api.atAnyNode(func() error { return dismiss(ctx, api, &src.spec) })
}

// API is a client of RabbitMQ's management API, for one goroutine. The caller must close it.
type API struct{ m *management }

// API returns a client that asks any node.
func (src *Source) API() API { return API{src.management()} }

// APIAt returns a client that asks only the listener at a URL.
func (src *Source) APIAt(url string) API {
	m := src.management()
	m.base, m.others = url, nil
	return API{m}
}

// Close ends the client's connections. A further request opens a new one.
func (a API) Close() { a.m.close() }

// Get reads a path below /api/.
func (a API) Get(ctx context.Context, path string, answer any) error {
	return a.m.atAnyNode(func() error { return a.m.get(ctx, path, answer) })
}

// Statistics is Get, but leaves answer alone if RabbitMQ keeps no statistics.
func (a API) Statistics(ctx context.Context, path string, answer any) error {
	return a.m.atAnyNode(func() error { return a.m.statistics(ctx, path, answer) })
}

// Delete removes a path below /api/.
func (a API) Delete(ctx context.Context, path string) error {
	return a.m.atAnyNode(func() error { return a.m.call(ctx, http.MethodDelete, path, nil, nil) })
}

// Update is a PUT that creates nothing: RabbitMQ refuses it with 412 if the object is gone.
func (a API) Update(ctx context.Context, path string, body map[string]any) error {
	content, err := json.Marshal(body)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, a.m.base+"/api/"+path, bytes.NewReader(content))
	if err != nil {
		return err
	}
	request.SetBasicAuth(a.m.login.User, a.m.login.Password)
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("If-Match", "*")
	if err := a.m.send(request, nil); err != nil {
		return fmt.Errorf("PUT %s at %s: %w", request.URL.Path, request.URL.Host, err)
	}
	return nil
}

// Refused reports whether the management API has answered with a status.
func Refused(err error, status int) bool { return refused(err, status) }

// Import is the first half of a start: the definitions, without the job that moves messages.
type Import struct {
	Plan   *adminv1.MigrationPlan
	Source Source // with the operator's login

	service *Service
	plan    *plan
}

// PlanImport changes nothing at either broker. label ends the name of the user that CarryOut adds.
func (s *Service) PlanImport(ctx context.Context, o *adminv1.MigrationOptions, label string) (*Import, error) {
	sp, err := parseOptions(o)
	if err != nil {
		return nil, err
	}
	api := sp.management()
	defer api.close()
	p, err := s.plan(ctx, sp, api)
	if err != nil {
		return nil, err
	}
	sp.ID = ownPrefix + label
	return &Import{Plan: p.MigrationPlan, Source: Source{*sp}, service: s, plan: p}, nil
}

// Users returns the names of the users that CarryOut imports.
func (i *Import) Users() (names []string) {
	for _, e := range i.plan.entries["users"] {
		names = append(names, e.Name)
	}
	return names
}

// Check compares this cluster with what CarryOut has promised.
func (i *Import) Check() *adminv1.Check { return i.plan.checkImport(i.service.broker.State()) }

// CarryOut adds a user to RabbitMQ, imports the definitions with all links off, and returns the
// source with that user's login. The user may exist after an error too.
func (i *Import) CarryOut(ctx context.Context) (Source, error) {
	api := i.Source.management()
	defer api.close()
	err := i.service.prepare(ctx, i.plan, api, login{})
	return Source{*i.plan.spec}, err
}
