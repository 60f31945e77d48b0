package dial

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/brokerd/brokerd/test/kit/testdns"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const (
	host = "broker.test."
	// The tests listen here, and not elsewhere.
	here, elsewhere = "127.0.0.1", "127.0.0.2"
)

// dialing returns a function that connects to a listener by name.
func dialing(t *testing.T, n *Names, dns *testdns.Server) func() error {
	l, err := net.Listen("tcp", here+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	_, port, _ := net.SplitHostPort(l.Addr().String())
	return func() error {
		c, err := n.Dial(t.Context(), net.Dialer{Resolver: dns.Resolver, Timeout: testwait.Patience}, "tcp", host+":"+port)
		if err != nil {
			return err
		}
		return c.Close()
	}
}

func TestFaultsOfTheNameServer(t *testing.T) {
	for name, c := range map[string]struct {
		names    *Names
		fault    func(*testdns.Server)
		connects bool
	}{
		"no answer":              {&Names{Patience: time.Millisecond}, (*testdns.Server).Hang, true},
		"a failure":              {&Names{Patience: time.Hour}, (*testdns.Server).Fail, true},
		"a failure and a denial": {&Names{Patience: time.Hour}, (*testdns.Server).FailPartly, true},
		"a deleted name":         {&Names{Patience: time.Hour}, (*testdns.Server).Deny, false},
		"a node's name vanishes": {&Names{Patience: time.Hour, Authenticated: true}, (*testdns.Server).Deny, true},
	} {
		dns := testdns.New(t, elsewhere, here)
		dial := dialing(t, c.names, dns)
		if err := dial(); err != nil {
			t.Fatal(err)
		}
		c.fault(dns)
		for range 2 {
			if err := dial(); (err == nil) != c.connects {
				t.Errorf("%s: the error is %v, want a connection: %t", name, err, c.connects)
			}
		}
	}
}

func TestNewAddressCountsAtOnce(t *testing.T) {
	n := &Names{Patience: time.Hour}
	n.Remember(host, []string{elsewhere})
	if err := dialing(t, n, testdns.New(t, here))(); err != nil {
		t.Error(err)
	}
}

func TestLateAnswerIsRemembered(t *testing.T) {
	n, dns := new(Names), testdns.New(t)
	n.Remember(host, []string{here})
	dns.Hang()
	if err := dialing(t, n, dns)(); err != nil {
		t.Fatal(err)
	}
	dns.Answer(elsewhere)
	testwait.Until(t, "the new address", func() bool { return slices.Equal(n.Known(host), []string{elsewhere}) })
}
