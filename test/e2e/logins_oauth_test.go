//go:build e2e

package e2e

import (
	"testing"

	"github.com/brokerd/brokerd/test/kit/testtoken"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestLoginProviderOutageAndRotation(t *testing.T) {
	t.Parallel()
	b, _, p := startWithProviders(t, "auth.timeout=3s")
	writer := testtoken.Claims{"scope": "rabbitmq.write:*/*/* rabbitmq.tag:management"}
	old := p.Token(writer)
	open := prepared(b.login("", old))
	works := func(name, secret string) bool {
		conn, err := b.login(name, secret)
		return err == nil && mayPublish(conn, "amq.topic", "k")
	}

	p.Rotate()
	p.Hang()
	b.refuses("", p.Token(writer), "has not answered in time")
	if !mayPublish(open, "amq.topic", "k") || !works("guest", "guest") || !works("", old) {
		t.Error("the outage affects an open connection, an internal user or a known key")
	}

	p.Recover()
	testwait.Until(t, "a login with the new key", func() bool { return works("", p.Token(writer)) })
	b.refuses("", old, "signed with an unknown key")
	if !mayPublish(open, "amq.topic", "k") {
		t.Error("the rotation has ended an open connection")
	}
}
