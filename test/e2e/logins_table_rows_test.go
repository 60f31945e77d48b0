//go:build e2e

package e2e

import (
	"crypto/hmac"
	"crypto/sha256"
	"time"

	"github.com/brokerd/brokerd/test/kit/testtoken"
)

// loginRow is one login and what it may do.
type loginRow struct {
	user, secret string
	// probes are separated by semicolons; see loginTarget.allows. Each begins with its verdict: + is
	// allowed, - is refused, and ! is allowed by RabbitMQ only, which the manual must then say.
	probes string
	cause  string // of a refused login, in brokerd's log
}

func loginRows() map[string]loginRow {
	type claims = testtoken.Claims
	const everything = "rabbitmq.configure:*/* rabbitmq.read:*/*/* rabbitmq.write:*/*/* rabbitmq.tag:management"
	key, other := testtoken.First, testtoken.Second
	token := func(c claims, probes string) loginRow { return loginRow{"ignored", key.Token(c), probes, ""} }
	scopes := func(scope, probes string) loginRow { return token(claims{"scope": scope}, probes) }
	refused := func(token, cause string) loginRow { return loginRow{"", token, "-open /; -whoami", cause} }
	with := func(claim string, value any) string { return key.Token(claims{"scope": everything, claim: value}) }
	signed := func(algorithm string, sign func([]byte) []byte) string {
		return testtoken.Build(claims{"alg": algorithm, "kid": key.ID}, claims{"scope": everything}, sign)
	}
	user := func(name, probes string) loginRow { return loginRow{name, tablePassword, probes, ""} }
	return map[string]loginRow{
		"everything":     scopes(everything, "+open /; +declare eu q; +get eu q; +publish eu amq.topic k; +bind eu k; +whoami ann management"),
		"no scope":       scopes("", "-open /; -whoami"),
		"only tags":      scopes("rabbitmq.tag:monitoring rabbitmq.tag:own", "-open /; +whoami ann monitoring own"),
		"other prefixes": scopes("read:*/* dev.read:*/* rabbitmqread:*/* RABBITMQ.read:*/*", "-open /"),
		"malformed":      scopes("rabbitmq.read:* rabbitmq.read:*/*/*/* rabbitmq.fly:*/*", "-open /"),
		"one operation":  scopes("rabbitmq.read:eu/*", "+get eu q; -declare eu q; -publish eu amq.direct k; -open /"),
		"encoding":       scopes("rabbitmq.configure:%2F/a%2Ab rabbitmq.configure:%2f/c+d", "+declare / a*b; -declare / axb; -declare / c+d; -open eu"),
		"wildcards": scopes("rabbitmq.configure:e*/a*m*z rabbitmq.configure:eu/*.log rabbitmq.configure:eu/exact",
			"+declare eu amz; +declare eu a-m-z; -declare eu az; -declare eu xamz; +declare eu a.log; -declare eu axlog; "+
				"-declare eu a.log.log; +declare eu exact; -declare eu exactly"),
		"topics": scopes("rabbitmq.write:eu/amq.*/eu.* rabbitmq.write:eu/sink rabbitmq.read:eu/amq.topic/*.paid",
			"+publish eu amq.topic eu.paid; -publish eu amq.topic us.paid; +publish eu amq.direct us.paid; +bind eu #.paid; -bind eu #"),
		"no topics":        scopes("rabbitmq.write:*/* rabbitmq.read:*/*", "+publish eu amq.direct k; -publish eu amq.topic k; -bind eu k"),
		"default exchange": scopes("rabbitmq.write:eu/amq.default", "+publish eu  k; -publish eu amq.direct k"),
		"variables": token(claims{"region": "eu", "scope": "rabbitmq.configure:{region}/{vhost}-{sub}-* rabbitmq.write:eu/*/u.{sub}"},
			"+declare eu eu-ann-1; -declare eu eu-bob-1; -open /; +publish eu amq.topic u.ann; -publish eu amq.topic u.bob"),
		"wildcard in a variable": token(claims{"sub": "*", "scope": "rabbitmq.configure:eu/{sub}"}, "+declare eu *; !declare eu q"),
		"missing variable":       scopes("rabbitmq.configure:eu/{team}", "!declare eu team; -declare eu q"),
		"lists":                  token(claims{"aud": []string{"account", "rabbitmq"}, "scope": []string{"rabbitmq.read:eu/q"}}, "+get eu q; -get eu r"),
		"alias":                  scopes("reader", "+get eu q; -declare eu q; +whoami ann monitoring"),
		"alias of a role":        token(claims{"roles": []string{"api://Queue.Admin"}}, "+declare eu q; -get eu q"),
		"nested claim":           token(claims{"realm_access": claims{"roles": []string{"reader", "rabbitmq.configure:eu/q"}}}, "+get eu r; +declare eu q"),
		"claim that is not read": token(claims{"groups": []string{"reader"}}, "-open eu"),
		"scopes by server":       token(claims{"roles": claims{"rabbitmq": []string{"read:eu/q"}, "dev": "read:eu/r"}}, "+get eu q; -get eu r"),
		"requesting party": token(claims{"authorization": claims{"permissions": []claims{{"scopes": []string{"rabbitmq.read:eu/q"}}, {"rsname": "x"},
			{"scopes": []string{"rabbitmq.read:eu/r rabbitmq.read:eu/s"}}}}}, "+get eu q; +get eu s; -get eu t"),
		"rich authorization": token(claims{"authorization_details": []claims{
			{"type": "broker", "locations": []string{"cluster:rabbit*/vhost:eu/queue:q*"}, "actions": []string{"read", "policymaker"}},
			{"type": "broker", "locations": "cluster:rabbitmq/exchange:amq.topic/routing-key:a.*", "actions": "write"},
			{"type": "broker", "locations": []string{"cluster:dev", "cluster:rabbitmq/queue:q/exchange:x"}, "actions": "configure"},
			{"type": "other", "locations": "cluster:rabbitmq", "actions": "configure"}}},
			"+get eu q1; -get eu r; -get / q1; +publish / amq.topic a.b; -publish / amq.topic b; -declare eu q; +whoami ann policymaker"),
		"first name claim":  token(claims{"scope": everything, "user_name": "annie", "email": "a@x"}, "+whoami annie management"),
		"second name claim": token(claims{"scope": everything, "email": "a@x"}, "+whoami a@x management"),
		"no name":           token(claims{"scope": everything, "sub": nil}, "+whoami unknown management"),
		"internal name":     token(claims{"sub": "guest", "scope": "reader"}, "-declare eu q; +whoami guest monitoring"),
		"default key":       {"", testtoken.Build(claims{"alg": "RS256"}, claims{"scope": everything}, key.Sign), "+open /", ""},
		"second provider":   {"", other.Token(claims{"aud": "dev", "roles": "dev.read:eu/q " + everything}), "+get eu q; -get eu r", ""},

		"key of the other provider": refused(key.Token(claims{"aud": "dev", "scope": "dev.read:*/*"}), "signed with an unknown key"),
		"two audiences":             refused(with("aud", "dev rabbitmq"), "fit 2 resource servers"),
		"another audience":          refused(with("aud", "shop"), `is for the audience \"shop\"`),
		"no audience":               refused(with("aud", nil), `is for the audience \"\"`),
		"expired":                   refused(with("exp", 1_000_000_000), "expired at 2001-09-09"),
		"unsigned":                  refused(signed("none", func([]byte) []byte { return nil }), "is not signed"),
		"another key":               refused(signed("RS256", other.Sign), "RS256 does not fit the key"),
		"public key as a secret": refused(signed("HS256", func(input []byte) []byte {
			mac := hmac.New(sha256.New, key.PEM())
			mac.Write(input)
			return mac.Sum(nil)
		}), "HS256 does not fit the key"),
		"no expiry":     {"", with("exp", nil), "!open /", "has no claim exp"},
		"not yet valid": {"", with("nbf", time.Now().Add(time.Hour).Unix()), "!open /", "is not valid before"},

		"LDAP member": user("lena", "+open eu; -open /; +declare eu lena-1; -declare eu nick-1; +get eu q; "+
			"+publish eu amq.topic lena.a; -publish eu amq.topic nick.a; +whoami lena management"),
		"LDAP nested groups":  user("nick", "+open eu; -open /; +declare eu nick-1; +whoami nick management monitoring"),
		"LDAP without groups": user("otto", "-open eu; -whoami"),
		"LDAP wrong password": {"lena", "not-the-password", "-open eu; -whoami", "ldap: "},
		"LDAP empty password": {"lena", "", "-open eu; -whoami", "empty"},
		"LDAP star":           user("len*", "-open eu"),
		"LDAP filter":         user("lena)(&", "-open eu"),
		"LDAP comma":          user("lena,ou=people", "-open eu"),

		"service": user("hal", "+open eu; -open /; +declare eu hal; -declare eu q; -get eu hal; -publish eu amq.direct k; "+
			"+publish eu amq.topic hal; -publish eu amq.topic k; +whoami hal management policymaker"),
		"service wrong password": {"hal", "not-the-password", "-open eu; -whoami", "http: "},
		"service ampersand":      user("hal&x=", "-open eu"),
	}
}
