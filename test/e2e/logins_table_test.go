//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	rabbitconf "github.com/brokerd/brokerd/node/config/rabbit"
	"github.com/brokerd/brokerd/test/kit/testldap"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testrabbit"
	"github.com/brokerd/brokerd/test/kit/testtoken"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const tablePassword = "correct-horse"

// tableConf is the rabbitmq.conf of both brokers.
const tableConf = `auth_backends.1 = internal
auth_backends.2 = oauth2
auth_backends.3 = ldap
auth_backends.4 = http
auth_oauth2.resource_server_id = rabbitmq
auth_oauth2.resource_server_type = broker
auth_oauth2.signing_keys.first = FIRST
auth_oauth2.default_key = first
auth_oauth2.additional_scopes_key = roles realm_access.roles
auth_oauth2.preferred_username_claims.1 = user_name
auth_oauth2.preferred_username_claims.2 = email
auth_oauth2.preferred_username_claims.3 = sub
auth_oauth2.scope_aliases.reader = rabbitmq.read:eu/* rabbitmq.tag:monitoring
auth_oauth2.scope_aliases.1.alias = api://Queue.Admin
auth_oauth2.scope_aliases.1.scope = rabbitmq.configure:*/*
auth_oauth2.resource_servers.1.id = dev
auth_oauth2.resource_servers.1.oauth_provider_id = lab
auth_oauth2.oauth_providers.lab.signing_keys.second = SECOND
auth_ldap.servers.1 = 127.0.0.1
auth_ldap.port = PORT
auth_ldap.user_dn_pattern = uid=${username},ou=people,` + testldap.Suffix + `
auth_ldap.group_lookup_base = BASE
auth_ldap.queries.vhost_access = {in_group_nested, "cn=${vhost},BASE", "member"}
auth_ldap.queries.resource_access = {for, [{permission, configure, {match, {string, "${name}"}, {string, "^${username}-"}}}, ` +
	`{permission, write, {constant, true}}, {permission, read, {constant, true}}]}
auth_ldap.queries.topic_access = {match, {string, "${routing_key}"}, {string, "^${username}"}}
auth_ldap.queries.tags = [{management, {in_group_nested, "cn=eu,BASE"}}, {monitoring, {in_group, "cn=night,BASE"}}]
auth_http.http_method = post
auth_http.user_path = SERVICE/user
auth_http.vhost_path = SERVICE/vhost
auth_http.resource_path = SERVICE/resource
auth_http.topic_path = SERVICE/topic`

// tableRules say what the LDAP queries above say.
const tableRules = `[{group: "cn=night,BASE", tags: [monitoring]}, {group: "cn=eu,BASE", tags: [management], vhost: eu,
  configure: "^{username}-", write: ".*", read: ".*", topics: [{exchange: amq.topic, write: "^{username}", read: "^{username}"}]}]`

// tableEntries has lena in the group eu, and nick there by way of two more groups.
func tableEntries() string {
	person, group := testldap.PersonDN, testldap.GroupDN
	return testldap.Units + testldap.Person("lena", tablePassword) + testldap.Person("nick", tablePassword) + testldap.Person("otto", tablePassword) +
		testldap.Group("night", person("nick")) + testldap.Group("ops", group("night")) + testldap.Group("eu", person("lena"), group("ops"))
}

// tableService allows only the exact requests that RabbitMQ makes for what the user hal may do.
func tableService(w http.ResponseWriter, r *http.Request) {
	question := r.URL.Path
	for _, field := range []string{"username", "password", "tags", "vhost", "resource", "name", "permission", "routing_key", "variable_map.username"} {
		question = strings.TrimSpace(question + " " + r.PostFormValue(field))
	}
	const hal = " hal management policymaker eu"
	switch question {
	case "/user hal " + tablePassword:
		fmt.Fprint(w, "allow management policymaker")
	case "/vhost" + hal, "/resource" + hal + " queue hal configure", "/resource" + hal + " exchange amq.topic write", "/topic" + hal + " topic amq.topic write hal hal":
		fmt.Fprint(w, "allow")
	default:
		fmt.Fprint(w, "deny")
	}
}

// TestLoginTable asks RabbitMQ and brokerd the same questions, with the same keys, directory,
// service and settings.
func TestLoginTable(t *testing.T) {
	t.Parallel()
	const base = "ou=groups," + testldap.Suffix
	_, port, err := net.SplitHostPort(testldap.Start(t, tableEntries()).Address)
	testmust.Succeed(t, err)
	service := httptest.NewServer(http.HandlerFunc(tableService))
	defer service.Close()
	fill := strings.NewReplacer("FIRST", testtoken.First.File(t), "SECOND", testtoken.Second.File(t), "PORT", port, "BASE", base, "SERVICE", service.URL).Replace

	file := filepath.Join(t.TempDir(), "rabbitmq.conf")
	testmust.Succeed(t, os.WriteFile(file, []byte(fill(tableConf)), 0o600))
	settings, err := rabbitconf.Convert(rabbitconf.Host{}, file)
	testmust.Succeed(t, err)
	maps.DeleteFunc(settings.Presets, func(key string, _ config.Preset) bool { return !strings.HasPrefix(key, "auth.") }) // no listeners
	own := func(t *testing.T) {
		var text bytes.Buffer
		testmust.Succeed(t, settings.WriteYAML(&text))
		testmust.Succeed(t, os.WriteFile(file+".yaml", text.Bytes(), 0o600))
		b, web := newBroker(t, "--config", file+".yaml"), testnet.FreeAddress(t)
		b.set("http.listen", web)
		b.start()
		loginTarget{&testrabbit.Server{AMQP: b.addr, HTTP: web}, b}.run(t)
	}
	t.Run("brokerd", own)

	maps.DeleteFunc(settings.Presets, func(key string, _ config.Preset) bool { return strings.HasPrefix(key, "auth.ldap.queries.") })
	settings.Presets["auth.ldap.rules"] = config.Preset{Value: fill(tableRules)}
	t.Run("brokerd with rules", own)

	t.Run("RabbitMQ", func(t *testing.T) {
		loginTarget{Server: testrabbit.New(t, testrabbit.Options{Version: testrabbit.V4, Config: []string{fill(tableConf)},
			Plugins: []string{"rabbitmq_auth_backend_oauth2", "rabbitmq_auth_backend_ldap", "rabbitmq_auth_backend_http"}})}.run(t)
	})
}

// loginTarget is a broker that the table runs against.
type loginTarget struct {
	*testrabbit.Server
	own *broker // nil for RabbitMQ
}

func (b loginTarget) run(t *testing.T) {
	testwait.Until(t, "the HTTP API", func() bool { return b.Call("GET", "whoami", nil, nil) == nil })
	b.AddVHost(t, "eu")
	for queue := range strings.FieldsSeq("eu/sink eu/q eu/q1 eu/r eu/s eu/t eu/hal %2F/q1") {
		b.API(t, "PUT", "queues/"+queue, `{"durable": true}`, nil)
	}
	rows, verdicts := loginRows(), 0
	var running sync.WaitGroup // the rows overlap, because each refused login takes seconds
	for name, row := range rows {
		probes := strings.Split(row.probes, "; ")
		verdicts += len(probes)
		running.Go(func() {
			for _, probe := range probes {
				want := probe[0] == '+' || probe[0] == '!' && b.own == nil
				if got, err := b.allows(row, strings.Split(probe[1:], " ")); err != nil || got != want {
					t.Errorf("%s: %s: allowed %v, error %v", name, probe, got, err)
				}
			}
		})
	}
	running.Wait()
	if t.Logf("%d logins, %d verdicts", len(rows), verdicts); b.own == nil {
		return
	}
	b.own.stop()
	log := b.own.log(0)
	for name, row := range rows {
		// Each refusal, over AMQP or HTTP, has its line.
		if strings.Count(log, row.cause) <= strings.Count(row.probes, ";") {
			t.Errorf("%s: the log lacks the cause %q", name, row.cause)
		}
		for part := range strings.SplitSeq(row.secret, ".") {
			if part != "" && strings.Contains(log, part) {
				t.Errorf("%s: the log has the secret", name)
			}
		}
	}
}

// allows tries one of these on a new connection. Any failure but a refusal of access is an error.
//
//	open VHOST
//	declare VHOST QUEUE
//	get VHOST QUEUE
//	publish VHOST EXCHANGE KEY
//	bind VHOST KEY                 the queue sink to amq.topic
//	whoami NAME TAG...             over HTTP
func (b loginTarget) allows(row loginRow, probe []string) (bool, error) {
	if probe[0] == "whoami" {
		return b.whoami(row, probe[1:])
	}
	err := b.attempt(row.user, row.secret, probe[0], probe[1], probe[2:])
	if e, ok := errors.AsType[*amqp.Error](err); ok && (e.Code == amqp.AccessRefused || e.Code == amqp.NotAllowed) {
		return false, nil
	}
	return err == nil, err
}

func (b loginTarget) attempt(user, secret, verb, vhost string, args []string) error {
	conn, err := amqp.DialConfig("amqp://"+b.AMQP, amqp.Config{Vhost: vhost, SASL: []amqp.Authentication{&amqp.PlainAuth{Username: user, Password: secret}}})
	if err != nil {
		return err
	}
	defer closeQuietly(conn)
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	switch verb {
	case "declare":
		_, err = ch.QueueDeclare(args[0], true, false, false, false, nil)
	case "get":
		_, _, err = ch.Get(args[0], true)
	case "bind":
		err = ch.QueueBind("sink", args[0], "amq.topic", false, nil)
	case "publish":
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		// The round trip fails if the publish has closed the channel.
		if ch.Publish(args[0], args[1], false, false, amqp.Publishing{}) != nil || ch.Qos(1, 0, false) != nil {
			err = <-closed
		}
	}
	return err
}

func (b loginTarget) whoami(row loginRow, want []string) (bool, error) {
	r, err := http.NewRequest("GET", "http://"+b.HTTP+"/api/whoami", nil)
	if err != nil {
		return false, err
	}
	r.Close = true
	if r.SetBasicAuth(row.user, row.secret); strings.Contains(row.secret, ".") {
		r.Header.Set("Authorization", "Bearer "+row.secret)
	}
	response, err := (&http.Client{Timeout: patience}).Do(r)
	if err != nil {
		return false, err
	}
	defer response.Body.Close()
	if response.StatusCode == http.StatusUnauthorized {
		return false, nil
	}
	var got struct {
		Name string
		Tags []string
	}
	err = json.NewDecoder(response.Body).Decode(&got)
	if slices.Sort(got.Tags); !slices.Equal(append([]string{got.Name}, got.Tags...), want) {
		err = fmt.Errorf("%s: %v", response.Status, got)
	}
	return true, err
}
