package management

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// shopDefinitions has an object of each kind that can have an owner.
const shopDefinitions = `{"vhosts": [{"name": "shop"}],
	"users": [{"name": "app", "password": "the password of the app", "tags": []}],
	"permissions": [{"vhost": "shop", "user": "app", "configure": "", "write": "", "read": ""}],
	"topic_permissions": [{"vhost": "shop", "user": "app", "exchange": "x", "write": "", "read": ""}],
	"parameters": [{"vhost": "shop", "component": "shovel", "name": "s",
		"value": {"src-uri": "amqp:///shop", "src-queue": "q", "dest-uri": "amqp://", "dest-queue": "out"}}],
	"global_parameters": [{"name": "g", "value": 1}],
	"policies": [{"vhost": "shop", "name": "p", "pattern": "q", "definition": {"max-length": 9}}],
	"exchanges": [{"vhost": "shop", "name": "x", "type": "fanout"}],
	"queues": [{"vhost": "shop", "name": "q"}],
	"bindings": [{"vhost": "shop", "source": "x", "destination": "q", "destination_type": "queue"}]}`

// shopObjects maps a path of the HTTP API to the object of shopDefinitions that it shows.
var shopObjects = map[string]meta.Entity{
	"vhosts/shop":                &meta.VHost{Name: "shop"},
	"users/app":                  &meta.User{Name: "app"},
	"permissions/shop/app":       &meta.Permission{VHost: "shop", User: "app"},
	"topic-permissions/shop/app": &meta.TopicPermission{VHost: "shop", User: "app", Exchange: "x"},
	"parameters/shovel/shop/s":   &meta.Parameter{VHost: "shop", Component: "shovel", Name: "s"},
	"global-parameters/g":        &meta.Parameter{Name: "g"},
	"policies/shop/p":            &meta.Policy{VHost: "shop", Name: "p"},
	"exchanges/shop/x":           &meta.Exchange{VHost: "shop", Name: "x"},
	"queues/shop/q":              &meta.Queue{VHost: "shop", Name: "q"},
	"bindings/shop/e/x/q/q":      &meta.Binding{VHost: "shop", Source: "x", Destination: "q"},
}

func (s *site) giveShopTo(owner string) {
	s.t.Helper()
	for _, e := range shopObjects {
		s.propose(meta.SetManagedBy{Object: e, Name: owner})
	}
}

func (s *site) shopBelongsTo(owner string) {
	s.t.Helper()
	for path, e := range shopObjects {
		found := s.state().Namesake(e)
		if found == nil || meta.ManagedBy(found) != owner {
			s.t.Errorf("%s: got %+v, want the owner %q", path, found, owner)
		}
	}
}

func TestOwnersAreShown(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		s.define(shopDefinitions)
		s.giveShopTo("team")
		for path := range shopObjects {
			r, err := s.HTTPClient().Get("http://guest:guest@" + s.Nodes[0].HTTP() + "/api/" + path)
			s.must(err)
			body, err := io.ReadAll(r.Body)
			s.must(err)
			s.must(r.Body.Close())
			if r.StatusCode != http.StatusOK || !strings.Contains(string(body), `"brokerd_owner":"team"`) {
				t.Errorf("%s: got %s %s", path, r.Status, body)
			}
		}
		for _, c := range []struct {
			request *adminv1.ExportDefinitionsRequest
			owners  int
		}{
			{&adminv1.ExportDefinitionsRequest{}, len(shopObjects)},
			{&adminv1.ExportDefinitionsRequest{Vhost: "shop"}, 6},
			{&adminv1.ExportDefinitionsRequest{ForRabbitmq: true}, 0},
			{&adminv1.ExportDefinitionsRequest{ForRabbitmq: true, Vhost: "shop"}, 0},
		} {
			r, err := s.admin.ExportDefinitions(s.ctx, c.request)
			s.must(err)
			if got := strings.Count(string(r.Definitions), `"brokerd_owner":"team"`); got != c.owners || !json.Valid(r.Definitions) {
				t.Errorf("%v: %d owners, want %d:\n%s", c.request, got, c.owners, r.Definitions)
			}
		}
	})
}

func TestANewOwnerDisturbsNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		s.define(shopDefinitions)
		s.declare("events", "classic", nil)
		time.Sleep(5 * time.Second)
		s.must(s.channel().QueueBind("events", "#", "amq.rabbitmq.event", false, nil))
		time.Sleep(time.Second)
		s.ok(s.channel().QueuePurge("events", false))
		b := s.Nodes[0].Broker()
		id := s.state().Queue("shop", "q").ID
		engine := b.QueueEngine(id)

		s.giveShopTo("team")
		time.Sleep(5 * time.Second)
		s.equal("events, such as those of a shovel's new connections", s.counts(s.state().Queue("/", "events")).Ready, 0)
		s.equal("the same engine", b.QueueEngine(id) == engine, true)
		s.equal("bindings in the routes", b.Routes("shop").Exchange("x").Bindings(), 1)
		s.equal("bindings in the metadata", s.state().NumBindings(), 2)

		s.propose(meta.PutPolicy{Policy: meta.Policy{VHost: "shop", Name: "p", Pattern: "other", Definition: []byte(`{"max-length": 1}`)}})
		time.Sleep(time.Second)
		s.equal("a change by hand has an event", s.counts(s.state().Queue("/", "events")).Ready > 0, true)
		s.shopBelongsTo("team")
	})
}

func TestAStandbyFollowsOwners(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.define(shopDefinitions)
		b.awaitCopy()
		id := b.state().Queue("shop", "q").ID
		for _, owner := range []string{"team", "other", ""} {
			a.giveShopTo(owner)
			b.awaitCopy()
			b.shopBelongsTo(owner)
		}
		b.equal("the id of the copy", b.state().Queue("shop", "q").ID, id)
	})
}

func TestUndoRestoresOwners(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1, lastingConfig)
		s.delaying("later", true)
		s.publish("later", "", "m", amqp.Publishing{Headers: amqp.Table{"x-delay": time.Hour.Milliseconds()}})
		objects := []meta.Entity{s.state().Exchange("/", "later")}
		for b := range s.state().BindingsFrom("/", "later") {
			objects = append(objects, b)
		}
		for _, e := range objects {
			s.propose(meta.SetManagedBy{Object: e, Name: "team"})
		}
		s.must(s.channel().ExchangeDelete("later", false, false))
		time.Sleep(2 * time.Second)
		call, err := s.admin.RestoreKept(s.ctx, &adminv1.RestoreKeptRequest{Vhost: "/", Name: "later", Kind: "exchange", Reasons: []string{"deleted"}})
		for err == nil {
			_, err = call.Recv()
		}
		s.equal("the end of the restore", err, io.EOF)
		for _, e := range objects {
			s.equal("the owner", meta.ManagedBy(s.state().Namesake(e)), "team")
		}
	})
}

// A copy under another name is in no file of the owner, whose next prune would delete it.
func TestRestoredCopiesHaveNoOwner(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := startSite(t, 1)
		s.define(shopDefinitions)
		s.giveShopTo("team")
		for _, saved := range []*backup.Backup{s.backUp(backup.CreateOptions{}), s.backUp(backup.CreateOptions{VHost: "shop"})} {
			s.ok(saved.Restore(s.ctx, s.admin, backup.RestoreOptions{VHost: "shop", As: "copy"}))
			s.ok(saved.RestoreQueue(s.ctx, s.admin, "q", backup.RestoreOptions{VHost: "shop", As: "q2"}))
			m := s.state()
			s.equal("the owners of the copies", m.VHost("copy").ManagedBy+m.Queue("copy", "q").ManagedBy+m.Queue("shop", "q2").ManagedBy, "")

			s.propose(meta.DeleteVHost{Name: "copy"})
			s.propose(meta.DeleteVHost{Name: "shop"})
			s.ok(saved.Restore(s.ctx, s.admin, backup.RestoreOptions{VHost: "shop", As: "shop"}))
			m = s.state()
			s.equal("the owners under the same name", m.VHost("shop").ManagedBy+" "+m.Queue("shop", "q").ManagedBy, "team team")
		}
	})
}
