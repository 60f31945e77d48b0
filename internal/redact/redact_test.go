package redact

import (
	"strings"
	"testing"
)

func TestPasswords(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ form, password string }{
		{`amqp://ann:$@host:5672/v`, "hush"},
		{`{"uri":["amqp://:$@a","amqps://ann@corp:$@b"],"mail":"a@b"}`, `h@u/s:h \"?`},
		{`"amqp:\/\/ann:$\u0040host"`, "hush"},
		{`"amqps://host?password=$&verify=verify_peer"`, "hush"},
		{`"amqps://host?a=1\u0026password=$"`, "hush"},
		{`{"user": "ann", "Password" : "$", "client_secret":"$"}`, `hu\"sh`},
		{`{"uri":"amqp://host:5672","other":"amqp://ann@host","mail":"a@b"}`, ""},
	} {
		got := Passwords(strings.ReplaceAll(c.form, "$", c.password))
		if want := strings.ReplaceAll(c.form, "$", "xxxxx"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
