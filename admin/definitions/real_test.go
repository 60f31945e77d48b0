package definitions

import (
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
)

// utf16File is how PowerShell saves what it redirects to a file.
func utf16File(text string) string {
	b := []byte{0xff, 0xfe}
	for _, u := range utf16.Encode([]rune(text)) {
		b = binary.LittleEndian.AppendUint16(b, u)
	}
	return string(b)
}

// TestFilesOfPeople imports what RabbitMQ takes beside its own exports.
func TestFilesOfPeople(t *testing.T) {
	t.Parallel()
	md5Hash := base64.StdEncoding.EncodeToString([]byte("\x01\x02\x03\x04\x37\x81\xba\xe1\xfc\xb9\xb0\xfe\xe8\x8b\x2f\x8d\x33\xf6\x22\xdf"))
	const noPassword = "has no password and can only log in by other means, such as a certificate"
	for _, c := range []struct {
		name, file string
		warnings   []string // parts of them, in order
		check      func(b *cluster.Broker) bool
	}{
		{"flags left out", `{"vhosts":[{"name":"/"}],"queues":[{"name":"q","vhost":"/"}],"exchanges":[{"name":"x","vhost":"/","type":"topic"}],
			"bindings":[{"source":"x","vhost":"/","destination":"q","destination_type":"queue"}]}`, nil,
			func(b *cluster.Broker) bool {
				q, x := b.State().Queue("/", "q"), b.State().Exchange("/", "x")
				return q.Durable && !q.AutoDelete && x.Durable && !x.AutoDelete && b.State().NumBindings() == 1
			}},
		{"lookahead", `{"vhosts":[{"name":"/"}],"queues":[{"name":"q","vhost":"/","durable":true,"auto_delete":false,"arguments":{}}],"policies":[{"vhost":"/",
			"name":"ttl","pattern":"^(?!amq\\.).*","apply-to":"queues","definition":{"message-ttl":600000},"priority":0}],
			"permissions":[{"user":"guest","vhost":"/","configure":"^(?!amq\\.)","write":".*","read":".*"}]}`, nil,
			func(b *cluster.Broker) bool {
				_, effective := b.EffectiveSettings(b.State().Queue("/", "q"), nil)
				ttl, _ := effective.Get("message-ttl")
				return ttl.Number == 600000 && effective.Policy == "ttl"
			}},
		{"limits of a vhost as a list", `{"rabbit_version":"3.10.8","vhosts":[{"limits":[["max-connections",64]],"metadata":{"description":"","tags":[]},"name":"/"}]}`, nil,
			func(b *cluster.Broker) bool { return b.VHostLimits("/")[cluster.MaxConnections] == 64 }},
		{"topic permission on the default exchange", `{"vhosts":[{"name":"/"}],"users":[{"name":"u","password_hash":"","tags":""}],
			"topic_permissions":[{"user":"u","vhost":"/","exchange":"","write":"^a","read":".*"}]}`, nil,
			func(b *cluster.Broker) bool {
				return b.State().TopicPermission("u", "/", "amq.default").Write == "^a" && strings.Contains(string(export(b, "")), `"exchange":"","write":"^a"`)
			}},
		{"user for certificates", `{"vhosts":[{"name":"/"}],"users":[{"name":"client-cn","tags":""}]}`, []string{noPassword},
			func(b *cluster.Broker) bool {
				_, byCertificate := b.AuthenticateExternal("client-cn", false)
				_, byPassword := b.Authenticate("client-cn", "", true)
				return byCertificate == nil && byPassword != nil
			}},
		{"quorum queues", `{"vhosts":[{"name":"/"}],"queues":[{"name":"old","vhost":"/","durable":true,"auto_delete":false,"arguments":{"x-queue-type":"quorum"}},
			{"name":"new","vhost":"/","type":"quorum","durable":true,"auto_delete":false,"arguments":{"x-queue-type":"quorum","x-quorum-initial-group-size":5}},
			{"name":"field","vhost":"/","type":"quorum"}]}`, nil,
			func(b *cluster.Broker) bool {
				old, five, field := b.State().Queue("/", "old"), b.State().Queue("/", "new"), b.State().Queue("/", "field")
				return old.Type == "quorum" && field.Group == old.Group && b.State().ReplicaGroup(five.Group).Size == 5
			}},
		{"default type of the vhost", `{"vhosts":[{"name":"/","metadata":{"default_queue_type":"quorum"}}],"queues":[{"name":"none","vhost":"/"},
			{"name":"auto-delete","vhost":"/","auto_delete":true},{"name":"classic","vhost":"/","type":"classic"},
			{"name":"argument","vhost":"/","arguments":{"x-queue-type":"classic"}}]}`, nil,
			func(b *cluster.Broker) bool {
				types := ""
				for q := range b.State().QueuesIn("/") {
					types += q.Name + " " + q.Type + ", "
				}
				return types == "argument classic, auto-delete classic, classic classic, none quorum, "
			}},
		{"no administrator", `{"users":[{"name":"guest","password":"guest","tags":""}]}`, nil,
			func(b *cluster.Broker) bool { return len(b.State().User("guest").Tags) == 0 }},
		{"MD5", `{"users":[{"name":"old","password_hash":"` + md5Hash + `","tags":""}]}`, []string{"is an MD5 hash"},
			func(b *cluster.Broker) bool {
				_, right := b.Authenticate("old", "test12", true)
				_, wrong := b.Authenticate("old", "test13", true)
				return right == nil && wrong != nil
			}},
		{"mirrors and master locator", `{"vhosts":[{"name":"/"}],"policies":[{"vhost":"/","name":"p","pattern":".*","apply-to":"queues",
			"definition":{"ha-mode":"all","queue-master-locator":"min-masters"},"priority":0}]}`,
			[]string{"queues have no mirrors"},
			func(b *cluster.Broker) bool { return b.State().Policy("/", "p", false) != nil }},
		{"invalid master locator beside a limit", `{"policies":[{"vhost":"/","name":"p","pattern":".*","definition":{"max-length":5,"queue-master-locator":"odd"}}]}`,
			[]string{"is not valid"},
			func(b *cluster.Broker) bool {
				return string(b.State().Policy("/", "p", false).Definition) == `{"max-length":5}`
			}},
		{"what does nothing", `{"vhosts":[{"name":"/"}],"parameters":[{"vhost":"/","component":"shovel","name":"s","value":{
			"src-uri":"amqp://","src-queue":"i","dest-uri":"amqp://","dest-queue":"o","dest-properties":{}}},
			{"vhost":"/","component":"federation-upstream","name":"up","value":{"uri":"amqp:///up"}}],
			"policies":[{"vhost":"/","name":"f","pattern":"","apply-to":"exchanges","definition":{"federation-upstream-set":"all"}}]}`,
			[]string{"dest-properties does nothing"},
			func(b *cluster.Broker) bool {
				return b.State().Parameter("/", "shovel", "s") != nil && b.State().Parameter("/", "federation-upstream", "up") != nil
			}},
		{"commas and comments", "{ // ours\n\"queues\": [ {\"name\": \"q\", \"vhost\": \"/\", \"arguments\": {\"x-max-length\": 3,},}, /* more\nto come */ ],\n}\n// end", nil,
			func(b *cluster.Broker) bool { return b.State().Queue("/", "q") != nil }},
		{"UTF-16", utf16File(`{"queues":[{"name":"ä🐇","vhost":"/"}]}`), nil,
			func(b *cluster.Broker) bool { return b.State().Queue("/", "ä🐇") != nil }},
		{"log exchange", `{"bindings":[{"source":"amq.rabbitmq.log","vhost":"/","destination":"logs","destination_type":"queue","routing_key":"#"}]}`,
			[]string{"skipped unless the setting log.exchange"}, func(b *cluster.Broker) bool { return b.State().NumBindings() == 0 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			b := startBroker(t)
			d := mustParse(t, []byte(c.file), "f.json")
			texts := make([]string, len(d.Warnings))
			for i, w := range d.Warnings {
				texts[i] = w.Error()
			}
			if !slices.EqualFunc(texts, c.warnings, strings.Contains) {
				t.Errorf("warnings %q, want %q", texts, c.warnings)
			}
			mustApply(t, b, d, ApplyOptions{})
			if !c.check(b) {
				t.Errorf("not as the file says:\n%s", export(b, ""))
			}
			if again, err := Diff(b.State(), d); err != nil || again.Count().Create+again.Count().Update+again.Count().Conflict > 0 {
				t.Errorf("to be imported again: %v, %v", again.Count(), err)
			}
			// What is exported is taken again, and changes nothing.
			wantNoDiff(t, b, mustParse(t, export(b, ""), "export"))
		})
	}
}

// TestSkipInvalid: what is right is imported, and everything else is named.
func TestSkipInvalid(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	if err := b.Admin().SetVHostLimits(t.Context(), "/", cluster.Limits{cluster.MaxQueues: 3}); err != nil {
		t.Fatal(err)
	}
	d, err := ParseValid(t.Context(), []byte(`{"vhosts": [{"name": "/"}, {"name": "v", "limits": {"max-x": 1}}, 7],
"users": [{"name": "u", "password_hash": "?"}, {"name": "w", "password_hash": ""}],
"permissions": [{"user": "u", "vhost": "/", "configure": "", "write": "", "read": ""}, {"user": "w", "vhost": "/", "configure": "", "write": "", "read": ""}],
"policies": [{"vhost": "/", "name": "p", "pattern": "(", "definition": {"max-length": 1}}, {"vhost": "/", "name": "p", "pattern": "", "definition": {"max-length": 1}}],
"queues": [{"name": "a", "vhost": "/"}, {"name": "stream", "vhost": "/", "type": "scroll"}, {"name": "b", "vhost": "none"}, {"name": "c"},
 {"name": "d", "vhost": "/"}, {"name": "a", "vhost": "/", "durable": false}, {"name": "e", "vhost": "/"}, {"name": "f", "vhost": "/"}],
"bindings": [{"source": "amq.topic", "vhost": "/", "destination": "stream", "destination_type": "queue", "routing_key": ""},
 {"source": "amq.topic", "vhost": "/", "destination": "f", "destination_type": "queue", "routing_key": ""},
 {"source": "amq.topic", "vhost": "/", "destination": "a", "destination_type": "queue", "routing_key": ""}]}`), "f.json")
	if err != nil {
		t.Fatal(err)
	}
	d = Fit(b.State(), d)
	var skipped []string
	for _, p := range d.Skipped {
		skipped = append(skipped, strings.TrimPrefix(p.Error(), "f.json:"))
	}
	want := []string{
		`1:28: vhosts[1].limits.limit = "max-x": want one of`,
		`1:67: vhosts[2] = 7: found a number`,
		`2:42: users[0].password_hash: is not base64`,
		`4:53: policies[0].pattern = `,
		`5:41: queues[1]: PRECONDITION_FAILED - invalid arg 'x-queue-type'`,
		`5:125: queues[3].vhost: missing`,
		`6:31: queues[5] = "a": is defined in another way at f.json:5:12`,
		`3:17: permissions[0].user = "u": there is no such user`,
		`5:93: queues[2].vhost = "none": there is no such vhost`,
		`6:107: queues[7] = "f": one queue too many`,
		`7:14: bindings[0].destination = "stream": there is no such queue`,
		`8:2: bindings[1].destination = "f": there is no such queue`,
	}
	if !slices.EqualFunc(skipped, want, strings.HasPrefix) {
		t.Errorf("left out\n%s\nwant\n%s", strings.Join(skipped, "\n"), strings.Join(want, "\n"))
	}
	mustApply(t, b, d, ApplyOptions{})
	s := b.State()
	var queues []string
	for q := range s.Queues() {
		queues = append(queues, q.Name)
	}
	if !slices.Equal(queues, []string{"a", "d", "e"}) || s.NumBindings() != 1 || s.User("w") == nil || s.Policy("/", "p", false) == nil ||
		s.Permission("w", "/") == nil || !s.Queue("/", "a").Durable {
		t.Errorf("queues %q, %d bindings:\n%s", queues, s.NumBindings(), export(b, ""))
	}
	if _, err := ParseValid(t.Context(), []byte(`{"queues": [{]}`), "f.json"); err == nil {
		t.Error("what is no JSON was taken")
	}
}

// TestMixedClusters: a node that does not know MD5 hashes or patterns with lookahead must not get
// any.
func TestMixedClusters(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	old := meta.PutNode{Node: meta.Node{Name: "old", DisplayName: "old", CommandVersion: 3}}
	if _, err := b.Meta().Propose(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	hash := base64.StdEncoding.EncodeToString(make([]byte, 20))
	_, err := apply(t, b, `{"users":[{"name":"u","password_hash":"`+hash+`"}]}`, ApplyOptions{})
	if err == nil || !strings.Contains(err.Error(), `node "old"`) || b.State().User("u") != nil {
		t.Errorf("%v", err)
	}
	policy := func(pattern string) string {
		return `{"policies":[{"vhost":"/","name":"p","pattern":"` + pattern + `","definition":{"max-length":1}}]}`
	}
	_, err = apply(t, b, policy("^(?!amq)"), ApplyOptions{})
	if err == nil || !strings.Contains(err.Error(), `node "old"`) || b.State().Policy("/", "p", false) != nil {
		t.Errorf("%v", err)
	}
	if _, err = apply(t, b, policy("^amq"), ApplyOptions{}); err != nil {
		t.Error(err)
	}
}
