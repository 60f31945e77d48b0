//go:build e2e

package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"go.yaml.in/yaml/v3"

	"github.com/brokerd/brokerd/cluster/auth"
	"github.com/brokerd/brokerd/cluster/auth/ldap"
	"github.com/brokerd/brokerd/internal/certs"
	"github.com/brokerd/brokerd/test/kit/testldap"
	"github.com/brokerd/brokerd/test/kit/testnet"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// TestLDAPManual types the set-up of the manual, and goes on with that node and directory.
func TestLDAPManual(t *testing.T) {
	t.Parallel()
	s, dir := testldap.Start(t, ""), t.TempDir()
	line := testnet.NewProxy(t, s.TLSAddress)
	b := newLoginBroker(t, "auth.cache.ttl=1h", "auth.throttle.max_delay=0")
	b.set("config", filepath.Join(dir, "brokerd.yaml"))
	manual := strings.ReplaceAll(string(prepared(os.ReadFile("../../docs/logins.md"))), "ldap.example.org", line.Address())
	blocks := regexp.MustCompile("(?s)```(?:sh|output)\n(.*?)```").FindAllStringSubmatch(manual, -1)
	cd := "cd '" + dir + "'\n"
	entries := prepared(filepath.Abs("../../examples/ldap/people.ldif"))
	b.prints(cd+"cp '"+entries+"' .; cp '"+s.CA+"' ca.pem; LDAP_PASSWORD="+testldap.AdminPassword+"\n"+blocks[0][1]+blocks[1][1], "configuration is valid")
	b.start()
	steps := "ldap      server ldaps://" + line.Address() + `
ldap      (uid=ann) finds 'uid=ann,ou=people,dc=example,dc=org'
ldap      bind as 'uid=ann,ou=people,dc=example,dc=org' succeeded
ldap      member of 'cn=shop,ou=groups,dc=example,dc=org'
ldap      member of 'cn=staff,ou=groups,dc=example,dc=org'
ldap      rule 1, for 'cn=staff,ou=groups,dc=example,dc=org', applies
ldap      rule 2, for 'cn=shop,ou=groups,dc=example,dc=org', applies
ldap      accepted user 'ann'

`
	b.prints(blocks[2][1], steps+blocks[3][1])
	b.prints("brokerctl auth explain ann -o json", `"accepted": true`)
	b.prints("brokerctl auth explain bob || echo exit $?", "finds 0 entries", "unknown user", "exit 77")
	b.prints(cd+"sed s/cn=staff/cn=stuff/ brokerd.yaml > wrong.yaml; brokerd config check --config wrong.yaml || true", "cn=stuff", "no such entry")

	for name, cause := range map[string]string{"a*": `uid=a\\2a`, "ann)(uid=*": `\\29\\28`, "ann,ou=people": "finds 0", "ann&": "finds 0", "ann ": "space"} {
		b.refuses(name, "ann-secret", cause)
	}
	b.refuses("ann", "", "the password is empty")
	b.refuses("ann", "other-secret", "Invalid Credentials")

	before := s.Requests()
	var wg sync.WaitGroup
	for range size(200, 5000) {
		wg.Go(func() {
			if _, err := b.login("ann", "ann-secret"); err != nil {
				t.Error(err)
			}
		})
	}
	if wg.Wait(); s.Requests()-before != 8 { // three binds, the user, the name, three levels of groups
		t.Errorf("the logins took %d requests", s.Requests()-before)
	}

	b.kill()
	b.set("auth.cache.ttl", "1ms")
	b.set("auth.timeout", "2s")
	b.start()
	ann := prepared(b.login("ANN", "ann-secret"))
	b.prints("brokerctl connections list --columns user,auth_backend -o csv", "ann,ldap")
	if mayPublish(ann, "amq.topic", "bob.x") {
		t.Error("the topic of another user is allowed")
	}
	line.Stall()
	wg.Go(func() { b.prints("brokerctl doctor || true", "auth.ldap") })
	b.refuses("ann", "ann-secret", "no answer within 2s")
	if wg.Wait(); !mayPublish(ann, "amq.topic", "ann.x") || !mayPublish(b.dial(), "amq.topic", "") {
		t.Error("the outage stops an open connection or an internal user")
	}
	line.Drop()
	s.Change(t, "dn: "+testldap.GroupDN("shop")+"\nchangetype: delete\n")
	testwait.Until(t, "the open connection loses its group", func() bool { return !mayPublish(ann, "amq.topic", "ann.x") })
	if _, err := b.login("ann", "ann-secret"); !errors.Is(err, amqp.ErrVhost) && !strings.Contains(fmt.Sprint(err), "NOT_ALLOWED") {
		t.Errorf("a user without a rule: %v", err)
	}
}

func TestLDAPDirectory(t *testing.T) {
	t.Parallel()
	person, group := testldap.PersonDN, testldap.GroupDN
	s := testldap.Start(t, testldap.Units+testldap.Person("ann", "pw")+testldap.Person(`lee\, (a*)`, "pw")+
		testldap.Group("inner", person("ann"), person(`lee\, (a*)`), group("outer"))+testldap.Group("outer", group("inner")))
	trusted := prepared(certs.Client(certs.Options{CA: s.CA}))
	down, hanging := testnet.NewProxy(t, s.Address), testnet.NewProxy(t, s.Address)
	down.Cut()
	hanging.Stall()
	type options = *ldap.Options
	login := func(c auth.Credentials, edit func(options)) (*auth.Account, error) {
		o := ldap.Options{Servers: []string{s.URL()}, PoolSize: 1, IdleTimeout: time.Minute, UserDN: person("{username}"),
			GroupBase: testldap.Suffix, GroupFilter: "(member={user_dn})", Nested: true,
			Rules: []auth.Rule{{Group: "CN=Inner, ou=groups," + testldap.Suffix, Tags: []string{"inner"}}, {Group: group("outer"), Tags: []string{"outer"}}}}
		edit(&o)
		d, err := ldap.New(o)
		if err != nil {
			return nil, err
		}
		t.Cleanup(d.Close)
		ctx, cancel := context.WithTimeout(t.Context(), 6*time.Second)
		defer cancel()
		return d.Login(ctx, c)
	}
	search := func(o options) { o.UserDN, o.UserBase, o.UserFilter = "", testldap.Suffix, "(uid={username})" }
	whole := func(o options) { o.UserDN, o.WholeDNs = "${username}", func() bool { return true } }
	for i, c := range []struct {
		name, password, want string // no password for a proved name
		edit                 func(options)
	}{
		{"lee, (a*)", "pw", "[inner outer]", func(options) {}},
		{"lee, (a*)", "pw", "[inner outer]", search},
		{"ann,ou=people", "pw", "refused", func(o options) { o.UserDN = "uid={username}," + testldap.Suffix }},
		{testldap.Admin, testldap.AdminPassword, "refused", func(o options) { o.UserDN = "${username}" }},
		{person("ann"), "pw", "[inner outer]", whole},
		{person("ann"), "wrong", "refused", whole},
		{person("ann"), "", "[inner outer]", func(o options) { whole(o); o.ReadAs = "anonymous" }},
		{person("bob"), "", "refused", func(o options) { whole(o); o.ReadAs = "anonymous" }},
		{person("ann"), "pw", "refused", func(o options) { search(o); whole(o) }},
		{person("ann"), "pw", "refused", func(o options) { whole(o); o.NameAttribute = "uid" }},
		{person("ann"), "pw", "refused", func(o options) { whole(o); o.UserDN = person("{username}") }},
		{"person", "pw", "finds 2", func(o options) { search(o); o.UserFilter = "(sn={username})" }},
		{`dom\ann`, "pw", "[inner outer]", func(o options) { search(o); o.UserBind, o.UserFilter = person("${ad_user}"), "(uid=${ad_user})" }},
		{"ann", "pw", "[inner]", func(o options) { o.Nested = false }},
		{"ann", "pw", "[inner]", func(o options) { o.GroupBase = "" }},
		{"ann", "pw", "[inner outer]", func(o options) { o.StartTLS, o.TLS = true, trusted }},
		{"ann", "pw", "certificate", func(o options) { o.StartTLS = true }},
		{"ann", "pw", "certificate", func(o options) { o.Servers[0] = "ldaps://" + s.TLSAddress }},
		{"ann", "pw", "[inner outer]", func(o options) {
			o.Servers = []string{"ldap://" + hanging.Address(), "ldap://" + down.Address(), s.URL()}
		}},
		{"ann", "pw", "the broker's bind", func(o options) { o.BindDN, o.BindPassword = testldap.Admin, "wrong" }},
		{"ann", "", "[inner outer]", func(o options) { o.ReadAs = "anonymous" }},
		{"bob", "", "refused", func(o options) { o.ReadAs = "anonymous" }},
		{"bob", "pw", "lacks {username}", func(o options) { o.UserDN = person("ann") }},
	} {
		a, err := login(auth.Credentials{Name: c.name, Password: c.password, Verified: c.password == ""}, c.edit)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(a.Tags)
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("case %d: got %s, want %s", i, got, c.want)
		}
	}

	const yes, no = "<nil>", "login refused"
	for query, want := range map[string]string{
		`[in_group, "cn=inner,G"]`:                                                             yes,
		`[in_group, "cn=outer,G"]`:                                                             no,
		`[in_group_nested, "cn=outer,G"]`:                                                      yes,
		`[in_group_nested, "cn=outer,G", member, single_level]`:                                no,
		`[not, [in_group, "cn=outer,G"]]`:                                                      yes,
		`[not, [in_group, "cn=missing,G"]]`:                                                    no,
		`[not, [in_group_nested, "cn=missing,G"]]`:                                             no,
		`[not, [in_group_nested, "cn=outer,G", member, single_level]]`:                         yes,
		`[or, [[exists, "cn=missing,G"], [exists, "cn=${name},G"]]]`:                           yes,
		`[and, [[constant, true], [constant, false]]]`:                                         no,
		`[for, [[permission, write, [constant, false]], [resource, queue, [constant, true]]]]`: yes,
		`[for, [[permission, write, [constant, true]]]]`:                                       no,
		`[equals, [attribute, "${user_dn}", sn], person]`:                                      yes,
		`[match, [attribute, "${user_dn}", memberOf], [string, "^cn=${name},"]]`:               yes,
		`[match, "${name}", "${vhost}"]`:                                                       no,
		`[in_groups, x]`:                                                                       "is not a query",
		`[for, [x]]`:                                                                           "is not a list",
	} {
		a, err := login(auth.Credentials{Name: "ann", Password: "pw"}, func(o options) {
			o.Rules = nil
			prepared(0, yaml.Unmarshal([]byte(strings.ReplaceAll(query, "G", "ou=groups,"+testldap.Suffix)), &o.Queries.Resource))
		})
		if err == nil {
			err = a.Ask(t.Context(), auth.Credentials{}, auth.Question{Resource: auth.Resource{Kind: "queue", Name: "inner", VHost: ".*"}, Op: auth.Read})
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", query, err, want)
		}
	}
}

// TestLDAPLimits has a user in more groups than OpenLDAP returns by default, with or without pages,
// and a group on another server.
func TestLDAPLimits(t *testing.T) {
	t.Parallel()
	const groups, far = 600, "ou=far," + testldap.Suffix
	ldif := testldap.Units + testldap.Person("ann", "pw")
	o := ldap.Options{PoolSize: 1, UserDN: testldap.PersonDN("{username}"), GroupBase: testldap.Suffix, GroupFilter: "(member={user_dn})", Nested: true}
	for i := range groups {
		ldif += testldap.Group(fmt.Sprint(i), testldap.PersonDN("ann"))
		o.Rules = append(o.Rules, auth.Rule{Group: testldap.GroupDN(fmt.Sprint(i)), VHost: "/"})
	}
	ldif += testldap.Group("outer", testldap.GroupDN(fmt.Sprint(groups-1))) +
		"dn: " + far + "\nobjectClass: referral\nobjectClass: extensibleObject\nref: ldap://" + testnet.FreeAddress(t) + "/" + far + "\n"
	o.Servers = []string{testldap.Start(t, ldif).URL()}
	login := func() *auth.Account {
		d := prepared(ldap.New(o))
		defer d.Close()
		return prepared(d.Login(t.Context(), auth.Credentials{Name: "ann", Password: "pw"}))
	}
	if got := len(login().Rules); got != groups {
		t.Errorf("%d rules apply, want %d", got, groups)
	}
	referred, nested := []any{"in_group", "cn=ops," + far}, []any{"in_group_nested", testldap.GroupDN("outer")}
	o.Rules, o.Queries.Tags = nil, []any{[]any{"or", []any{"or", []any{referred, nested}}}, []any{"not", []any{"not", referred}}}
	if got := fmt.Sprint(login().Tags); got != "[or]" {
		t.Errorf("got the tags %s, want [or]", got)
	}
}
