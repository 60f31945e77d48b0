package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/node"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testnode"
	"github.com/brokerd/brokerd/test/kit/testtoken"
)

func TestAccessToken(t *testing.T) {
	t.Parallel()
	cfg := testnode.Config(t.TempDir())
	cfg.Admin.Listen, cfg.Auth.Backends = "127.0.0.1:0", []string{"oauth2"}
	cfg.OAuth2.Audience, cfg.OAuth2.KeyFiles = "rabbitmq", []string{testtoken.First.File(t)}
	address, file := testnode.Run(t, node.Start, cfg).AdminAddr(), filepath.Join(t.TempDir(), "token")
	as := func(tag string, life time.Duration, line string) result {
		token := testtoken.First.Token(testtoken.Claims{"sub": "guest", "scope": "rabbitmq.tag:" + tag, "exp": time.Now().Add(life),
			"groups": strings.Repeat("g", 20_000)})
		testmust.Succeed(t, os.WriteFile(file, []byte(token+"\n"), 0o600))
		return runWith("", append(strings.Fields(line), "--address", address, "--access-token-file", file)...)
	}
	expect := func(r result, code int, want string) {
		t.Helper()
		if r.code != code || !strings.Contains(r.out+r.errs, want) {
			t.Errorf("got %+v, want %d and %q", r, code, want)
		}
	}
	expect(as("monitoring", time.Hour, "users whoami"), 0, "monitoring")
	expect(as("monitoring", time.Hour, "users list"), client.ExitPermission, "needs the tag administrator")
	expect(as("monitoring", time.Hour, "users whoami --user guest"), client.ExitUsage, "use one")
	const refused = "token is not accepted"
	expect(as("monitoring", -time.Hour, "users whoami"), client.ExitPermission, refused)

	// On a slow machine a short token expires before the stream begins, so try longer ones.
	r := result{errs: refused}
	for life := 300 * time.Millisecond; strings.Contains(r.errs, refused) && life < 20*time.Second; life *= 2 {
		r = as("administrator", life, "events")
	}
	expect(r, client.ExitPermission, "the access token has expired")

	remote := client.Target{Addresses: []string{"broker.invalid"}, Token: func() string { return "" }}
	if err := remote.Validate(); err == nil { // which does not connect
		t.Error("a token would go to another machine unencrypted")
	}
}
