package management

import (
	nethttp "net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// whoMay are all routes by who may use them: a for administrators, m for monitors, p for
// policymakers, u for other users of the API. Those in a virtual host are for users with
// permissions there, and for administrators.
var whoMay = map[string]string{
	"anybody": `GET auth, GET brokerd/sign-on, GET health/checks/ready-to-serve-clients, GET health/checks/is-in-service,
		GET health/checks/below-node-connection-limit, GET health/checks/reached-target-cluster-size`,
	"ampu": `GET overview, GET cluster-name, GET extensions, GET feature-flags, GET version, GET auth/hash_password/:password, GET whoami, GET users/:user/queues,
		GET connections, GET connections/username/:user, DELETE connections/username/:user, GET connections/:name, DELETE connections/:name,
		GET connections/:name/channels, GET channels, GET channels/:name, GET consumers, GET consumers/:vhost,
		GET exchanges, GET exchanges/:vhost, GET exchanges/:vhost/:name, PUT exchanges/:vhost/:name, DELETE exchanges/:vhost/:name,
		GET exchanges/:vhost/:name/bindings/source, GET exchanges/:vhost/:name/bindings/destination, POST exchanges/:vhost/:name/publish,
		GET queues, GET queues/:vhost, GET queues/:vhost/:name, PUT queues/:vhost/:name, DELETE queues/:vhost/:name, GET queues/:vhost/:name/bindings,
		DELETE queues/:vhost/:name/contents, POST queues/:vhost/:name/get, POST queues/:vhost/:name/actions,
		GET bindings, GET bindings/:vhost, GET bindings/:vhost/e/:source/:kind/:destination, POST bindings/:vhost/e/:source/:kind/:destination,
		GET bindings/:vhost/e/:source/:kind/:destination/:key, DELETE bindings/:vhost/e/:source/:kind/:destination/:key,
		GET vhosts, GET vhosts/:vhost/connections, GET vhosts/:vhost/channels,
		GET policies, GET policies/:vhost, GET operator-policies, GET operator-policies/:vhost,
		GET vhost-limits, GET vhost-limits/:vhost, GET user-limits, GET user-limits/:user,
		GET aliveness-test/:vhost, GET healthchecks/node, GET healthchecks/node/:node, GET health/checks/alarms, GET health/checks/local-alarms,
		GET health/checks/virtual-hosts, GET health/checks/node-is-mirror-sync-critical, GET health/checks/node-is-quorum-critical,
		GET health/checks/quorum-queues-without-elected-leaders/all-vhosts, GET health/checks/quorum-queues-without-elected-leaders/all-vhosts/pattern/:pattern,
		GET health/checks/quorum-queues-without-elected-leaders/vhost/:vhost, GET health/checks/quorum-queues-without-elected-leaders/vhost/:vhost/pattern/:pattern,
		GET health/checks/metadata-store/initialized, GET health/checks/metadata-store/initialized/with-data,
		GET queues/detailed, GET queues/quorum/:vhost/:name/status, GET connections/:name/sessions,
		GET health/checks/certificate-expiration/:within/:unit, GET health/checks/port-listener/:port, GET health/checks/protocol-listener/:protocol,
		GET brokerd/mqtt/sessions, GET brokerd/mqtt/sessions/:vhost, DELETE brokerd/mqtt/sessions/:vhost/:client,
		GET brokerd/mqtt/retained/:vhost, DELETE brokerd/mqtt/retained/:vhost,
		GET brokerd/mqtt/clients/:vhost/:client, POST brokerd/queues/:vhost/:name/pause, POST brokerd/queues/:vhost/:name/resume,
		DELETE brokerd/queues/:vhost/:name/messages/:ref, POST brokerd/queues/:vhost/:name/messages/:ref/move,
		POST brokerd/queues/:vhost/:name/messages/:ref/release, GET brokerd/queues/:vhost/:name/delayed, GET brokerd/exchanges/:vhost/:name/delayed,
		DELETE brokerd/exchanges/:vhost/:name/messages/:ref, POST brokerd/exchanges/:vhost/:name/messages/:ref/release,
		POST brokerd/queues/:vhost/:name/alter, POST brokerd/exchanges/:vhost/:name/alter,
		GET brokerd/streams, GET brokerd/streams/:vhost, DELETE brokerd/streams/:vhost/:name/offsets/:consumer,
		PUT brokerd/streams/:vhost/:name/offsets/:consumer, POST brokerd/streams/:vhost/:name/trim, GET brokerd/super-streams,
		GET brokerd/history/:vhost, POST brokerd/removals/:kind/:name/preview,
		GET brokerd/undo, GET brokerd/undo/:vhost, GET brokerd/undo/:vhost/:name, POST brokerd/undo/:vhost/:name, DELETE brokerd/undo/:vhost/:name,
		GET stream/connections, GET stream/connections/:vhost, DELETE stream/connections/:vhost/:connection,
		GET stream/connections/:vhost/:connection, GET stream/connections/:vhost/:connection/consumers,
		GET stream/connections/:vhost/:connection/publishers, GET stream/consumers, GET stream/consumers/:vhost, GET stream/publishers,
		GET stream/publishers/:vhost, GET stream/publishers/:vhost/:queue,
		GET brokerd/session, GET brokerd/queues/:vhost/:name, GET brokerd/exchanges/:vhost/:name, GET brokerd/attention, GET brokerd/in-use, GET brokerd/timeline, GET brokerd/queues/:vhost/:name/messages,
		GET brokerd/queues/:vhost/:name/groups, GET brokerd/queues/:vhost/:name/books, GET brokerd/losses,
		POST brokerd/queues/:vhost/:name/redrive, POST brokerd/explain/:vhost, GET brokerd/topology/:vhost`,
	"am": `GET nodes, GET nodes/:node, GET nodes/:node/memory, GET nodes/:node/memory/relative, GET auth/attempts/:node, GET auth/attempts/:node/source,
		GET brokerd/recorders, GET shovels, GET shovels/:vhost, GET shovels/vhost/:vhost/:name, DELETE shovels/vhost/:vhost/:name/restart,
		GET federation-links, GET federation-links/:vhost, GET federation-links/state/down, GET federation-links/:vhost/state/down,
		DELETE federation-links/vhost/:vhost/:name/:node/restart,
		GET brokerd/cluster, GET brokerd/doctor, GET brokerd/migration, GET brokerd/trial, GET brokerd/standby, GET brokerd/upgrade`,
	"ap": `GET policies/:vhost/:name, PUT policies/:vhost/:name, DELETE policies/:vhost/:name,
		GET parameters, GET parameters/:component, GET parameters/:component/:vhost, GET parameters/:component/:vhost/:name,
		PUT parameters/:component/:vhost/:name, DELETE parameters/:component/:vhost/:name, DELETE shovels/vhost/:vhost/:name,
		GET global-parameters, GET global-parameters/:name, PUT global-parameters/:name, DELETE global-parameters/:name,
		POST brokerd/policies/:vhost/:name/preview, POST brokerd/policies/:vhost/:name/preview-delete`,
	"a": `PUT cluster-name, PUT feature-flags/:name/enable, GET deprecated-features, GET deprecated-features/used, POST rebalance/queues, GET brokerd/rebalance,
		POST brokerd/trial/start, POST brokerd/trial/stop, POST brokerd/trial/clear,
		POST brokerd/migration/plan, POST brokerd/migration/start, POST brokerd/migration/back,
		POST brokerd/migration/finish, POST brokerd/migration/abort, POST brokerd/support,
		POST brokerd/upgrade/finish, POST brokerd/upgrade/hold,
		GET brokerd/audit, GET brokerd/log, GET config/effective, DELETE auth/attempts/:node, POST vhosts/:vhost/deletion/protection, DELETE vhosts/:vhost/deletion/protection,
		POST queues/quorum/:vhost/:name/replicas/add, DELETE queues/quorum/:vhost/:name/replicas/delete,
		POST queues/quorum/replicas/on/:node/grow, DELETE queues/quorum/replicas/on/:node/shrink,
		DELETE reset, DELETE reset/:node, GET definitions, POST definitions, GET definitions/:vhost, POST definitions/:vhost, GET all-configuration,
		POST all-configuration, GET vhosts/:vhost, PUT vhosts/:vhost, DELETE vhosts/:vhost, GET vhosts/:vhost/permissions,
		GET vhosts/:vhost/topic-permissions, POST vhosts/:vhost/start/:node, GET users, GET users/without-permissions, POST users/bulk-delete,
		GET users/:user, PUT users/:user, DELETE users/:user, GET users/:user/permissions, GET users/:user/topic-permissions,
		GET permissions, GET permissions/:vhost/:user, PUT permissions/:vhost/:user, DELETE permissions/:vhost/:user,
		GET topic-permissions, GET topic-permissions/:vhost/:user, PUT topic-permissions/:vhost/:user, DELETE topic-permissions/:vhost/:user,
		DELETE topic-permissions/:vhost/:user/:exchange, GET operator-policies/:vhost/:name, PUT operator-policies/:vhost/:name,
		DELETE operator-policies/:vhost/:name, PUT vhost-limits/:vhost/:name, DELETE vhost-limits/:vhost/:name, PUT user-limits/:user/:name,
		DELETE user-limits/:user/:name, POST brokerd/queues/:vhost/:name/move, POST brokerd/queues/:vhost/:name/convert,
		POST brokerd/exchanges/:vhost/:name/convert, POST brokerd/logins/explain,
		POST brokerd/operator-policies/:vhost/:name/preview-delete, POST brokerd/queues/:vhost/:name/preview-convert, POST brokerd/definitions/preview,
		POST brokerd/operator-policies/:vhost/:name/preview, POST brokerd/trace, POST brokerd/nodes/:node/drain, POST brokerd/nodes/:node/resume`,
}

// allowed returns who may use each route, by method and path.
func allowed(t *testing.T) map[string]string {
	who := make(map[string]string)
	for roles, list := range whoMay {
		for route := range strings.SplitSeq(list, ",") {
			route = strings.Join(strings.Fields(route), " ")
			if who[route] != "" {
				t.Errorf("%s is there twice", route)
			}
			who[route] = roles
		}
	}
	return who
}

// refusals are what somebody reads who may not use a route, whatever he wants there.
var refusals = []string{"Not management user", "Not monitor user", "Not administrator user", "User not authorised to access"}

// TestRoles uses each route as each kind of user, with permissions in the virtual host and without,
// and as nobody. What the routes are asked for is not there, so that they change little.
func TestRoles(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	r := startHTTP(t)
	r.http.Transport = &nethttp.Transport{} // one connection for more than a thousand requests
	defer r.http.CloseIdleConnections()
	who := allowed(t)
	r.expect(step{"PUT", "/api/vhosts/v", "", 201, ""})
	letters := map[string]string{"untagged": "-", "management": "u", "policymaker": "p", "monitoring": "m", "administrator": "a"}
	for tag := range letters {
		if tag == "untagged" {
			r.user(tag, "", "v")
			continue
		}
		r.user(tag, tag, "v")
		r.user("foreign-"+tag, tag, "")
	}
	names := strings.NewReplacer(":vhost", "v", ":node", "none", ":kind", "q", ":unit", "days", ":within", "1", ":port", "1")
	const last = "DELETE vhosts/:vhost" // it takes the ground away
	for _, route := range append(slices.DeleteFunc(r.routes(), func(r string) bool { return r == last }), last) {
		method, path, _ := strings.Cut(route, " ")
		if (strings.HasPrefix(path, "brokerd/session") || path == "brokerd/sign-on") && method != "GET" {
			continue // it needs no login
		}
		if who[route] == "anybody" {
			if a := r.ask("-", method, "/api/"+path, ""); a.status != 200 {
				t.Errorf("%s as nobody: %d %s", route, a.status, a.body)
			}
			continue
		}
		roles, known := who[route]
		if !known {
			t.Errorf("%s: who may use it?", route)
		}
		url := "/api/" + names.Replace(path)
		for _, name := range []string{"component", "name", "user", "password", "source", "destination", "key", "exchange", "protocol"} {
			url = strings.ReplaceAll(url, ":"+name, "missing")
		}
		if a := r.ask("-", method, url, ""); a.status != 401 || a.body != "" {
			t.Errorf("%s as nobody: %d %s", route, a.status, a.body)
		}
		refused := func(user string) bool {
			a := r.ask(user, method, url, "")
			if (path == "brokerd/audit" || path == "brokerd/log") && a.status == 200 { // they quote earlier refusals
				return false
			}
			for _, reason := range refusals {
				if strings.Contains(a.body, reason) {
					if a.status != 401 {
						t.Errorf("%s as %s: %d %s", route, user, a.status, a.body)
					}
					return true
				}
			}
			return false
		}
		for tag, letter := range letters {
			if got, want := refused(tag), !strings.Contains(roles, letter); got != want {
				t.Errorf("%s as %s: refused %v, want %v", route, tag, got, want)
			}
			if letter == "-" {
				continue
			}
			// The routes of links hide another vhost's from a monitor, but do not refuse the request.
			hides := roles == "am" && (strings.HasPrefix(path, "shovels") || strings.HasPrefix(path, "federation-links"))
			want := !strings.Contains(roles, letter) || letter != "a" && strings.Contains(path, ":vhost") && !hides
			if got := refused("foreign-" + tag); got != want {
				t.Errorf("%s as %s without permissions in the virtual host: refused %v, want %v", route, tag, got, want)
			}
		}
	}
}

// TestOwnThings shows users without the tag monitoring nothing of others.
func TestOwnThings(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	r.expect(step{"PUT", "/api/vhosts/v", "", 201, ""}, step{"PUT", "/api/queues/v/theirs", "", 201, ""}, step{"PUT", "/api/queues/%2F/other", "", 201, ""})
	r.user("some", "management", "v")
	r.user("admin", "administrator", "")
	for path, want := range map[string]string{
		"/api/queues?columns=name":                `[{"name":"theirs"}]`,
		"/api/queues?columns=name&page=1":         `{"total_count":1,"item_count":1,"filtered_count":1,"page":1,"page_size":100,"page_count":1,"items":[{"name":"theirs"}]}`,
		"/api/bindings?columns=destination":       `[{"destination":"theirs"}]`,
		"/api/vhosts?columns=name":                `[{"name":"v"}]`,
		"/api/overview?columns=object_totals":     `{"object_totals":{"channels":0,"connections":0,"consumers":0,"exchanges":7,"queues":1}}`,
		"/api/overview?columns=listeners,context": `{}`,
	} {
		if a := r.ask("some", "GET", path, ""); a.body != want {
			t.Errorf("GET %s: %s, want %s", path, a.body, want)
		}
	}
	// An administrator sees all, but needs permissions like everybody to do something with it.
	if a := r.ask("admin", "GET", "/api/queues?columns=name", ""); a.body != `[{"name":"other"},{"name":"theirs"}]` {
		t.Errorf("an administrator sees %s", a.body)
	}
	for _, s := range []step{{"PUT", "/api/queues/v/new", "", 0, ""}, {"DELETE", "/api/queues/v/theirs/contents", "", 0, ""},
		{"POST", "/api/queues/v/theirs/get", `{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}`, 0, ""}} {
		if a := r.ask("admin", s.method, s.path, s.body); a.status != 401 || !strings.Contains(a.body, "Access refused.") {
			t.Errorf("%s %s as an administrator without permissions: %d %s", s.method, s.path, a.status, a.body)
		}
	}
}

func TestTenantsSeeNoRestore(t *testing.T) {
	t.Parallel()
	r := startHTTP(t)
	r.expect(step{"PUT", "/api/global-parameters/internal_restore.secret", `{"value": {"source": "a backup", "vhost": "secret"}}`, 201, ""})
	for tag, sees := range map[string]bool{"policymaker": false, "administrator": true} {
		r.user(tag, tag, "")
		for _, path := range []string{"/api/global-parameters", "/api/global-parameters/internal_restore.secret"} {
			if a := r.ask(tag, "GET", path, ""); strings.Contains(a.body, "secret") != sees {
				t.Errorf("%s as %s: %d %s", path, tag, a.status, a.body)
			}
		}
	}
}

// routes returns the method and path of each route, from the API's own index.
func (r *httpRig) routes() (list []string) {
	index := r.ask("", "GET", "/api/index.html", "").body
	for _, m := range regexp.MustCompile(`<tr><td>(\w+)<td><code>/api/([^<]*)`).FindAllStringSubmatch(index, -1) {
		list = append(list, m[1]+" "+m[2])
	}
	if len(list) == 0 || len(list) != strings.Count(index, "<tr>") {
		r.t.Fatalf("found %d routes in the index %s", len(list), index)
	}
	return list
}
