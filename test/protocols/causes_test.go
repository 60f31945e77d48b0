package protocols

import (
	"errors"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/admin/doctor"
	"github.com/brokerd/brokerd/amqp/wire"
	mq "github.com/brokerd/brokerd/amqp/wiremqtt"
	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/frontend"
	"github.com/brokerd/brokerd/frontend/link"
)

func TestOperatorsWordsChooseNoReasonCode(t *testing.T) {
	t.Parallel()
	s := startMQTT(t)
	for _, words := range []string{"maintenance of this cluster", "broker forced connection closure"} {
		c := s.dial("")
		s.Links().Server.CloseConnections(errors.New(words), func(frontend.Connection) bool { return true })
		s.fails(c.end(), mq.AdministrativeAction, words)
	}
}

func TestNameOfAVHostIsNoLimit(t *testing.T) {
	t.Parallel()
	const name = "no connection limit here"
	t.Run("MQTT", func(t *testing.T) {
		s := startMQTT(t)
		must(s.Broker().Admin().PutVHost(t.Context(), meta.VHost{Name: name}))
		_, err := s.try("", credentials(name+":guest", "guest"))
		s.fails(err, mq.NotAuthorized, "")
	})
	t.Run("STOMP", func(t *testing.T) {
		startSTOMP(t).dial().send("CONNECT|host:" + name).ends("Virtual host '" + name + "' access denied")
	})
}

// A long name pushes the word "limit" out of the reply text.
func TestLimitOfAVHostWithALongName(t *testing.T) {
	t.Parallel()
	s, name := startMQTT(t), strings.Repeat("v", 240)
	admin := s.Broker().Admin()
	must(admin.PutVHost(t.Context(), meta.VHost{Name: name}))
	must(admin.SetPermission(t.Context(), meta.Permission{User: "guest", VHost: name}))
	s.ok(admin.SetVHostLimits(t.Context(), name, cluster.Limits{cluster.MaxConnections: 0}))
	_, err := s.try("", credentials(name+":guest", "guest"))
	s.fails(err, mq.QuotaExceeded, "")
}

func TestNameOfAQueueChoosesNoRemedy(t *testing.T) {
	t.Parallel()
	err := wire.Errorf(wire.NotFound, "no queue 'its author' in vhost '/'")
	got := doctor.LinkRemedy(&link.Status{State: link.Failed, Reason: err.Error(), Cause: err})
	if !strings.HasPrefix(got, "declare the missing queue") {
		t.Errorf("got %q, want the remedy for a missing queue", got)
	}
}
