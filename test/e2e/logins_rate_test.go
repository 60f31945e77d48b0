//go:build e2e

package e2e

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/test/kit/testldap"
	"github.com/brokerd/brokerd/test/kit/testtoken"
)

// TestLoginRates reports the rate of publishing with each backend, as the median of five runs. The
// goal is the rate of an internal user.
func TestLoginRates(t *testing.T) {
	if !*long {
		t.Skip("a measurement, run with -long") // it needs a quiet machine
	}
	s := testldap.Start(t, testldap.Units+testldap.Person("ldap", "ldap-secret"))
	b, _, p := startWithProviders(t, "auth.backends=internal,oauth2,ldap,http", "auth.cache.ttl=15s", "auth.ldap.servers="+s.URL(),
		"auth.ldap.read_as=anonymous", "auth.ldap.user_dn="+testldap.PersonDN("{username}"),
		"auth.ldap.rules=[{user: ldap, vhost: /, configure: .*, write: .*, read: .*}]")
	users := []string{"guest:guest", "ldap:ldap-secret", "http:service-secret",
		"oauth2:" + p.Token(testtoken.Claims{"sub": "ann", "scope": "rabbitmq.configure:*/* rabbitmq.write:*/*/* rabbitmq.read:*/*/*"})}
	published := regexp.MustCompile(`(?m)^published.* (\d+)/s on`)
	for name, flags := range map[string]string{"one queue": "", "100 topics in turn": "-e x -t topic --bindings 100"} {
		rates := make([][]int, len(users))
		for range 5 {
			for i, user := range users {
				out, err := run(t, patience, nil, prepared(brokerctl()), strings.Fields("perf --no-progress -a --size 16 -z 1 --uri amqp://"+user+"@"+b.addr+"/ "+flags)...)
				m := published.FindStringSubmatch(out)
				if err != nil || m == nil {
					t.Fatal(err, out)
				}
				rates[i] = append(rates[i], prepared(strconv.Atoi(m[1])))
			}
		}
		for i, user := range users {
			slices.Sort(rates[i])
			t.Logf("%s, %s: %d/s, %d%% of guest's; all runs: %d", name, strings.Split(user, ":")[0], rates[i][2], 100*rates[i][2]/rates[0][2], rates[i])
		}
	}
}
