package protocols

import (
	"fmt"
	"sync"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func (s mqttSite) store() *meta.Queue { return s.Broker().State().AnyQueue("/", meta.MQTTStore) }

func (s mqttSite) awaitWills(n int) {
	s.Helper()
	testwait.Until(s.T, fmt.Sprint(n, " stored wills"), func() bool {
		stats, err := s.Broker().MQTT().Store().Stats("/")
		return err == nil && stats.Wills == n
	})
}

func TestWillsAreStoredAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		s := startMQTT(t, testcluster.UpgradedFrom(t, meta.Release03))
		watcher := s.dial("").subscribe(1, "will")
		s.equal("no store without a will", s.store() == nil, true)
		s.dial("staying", withWill("other", 0))
		s.ok(s.dial("", withWill("will", 0)).Close())
		watcher.expect("will", "gone", 1)
		s.equal("no store during an upgrade", s.store() == nil, true)
		s.ok(s.host.FinishUpgrade(false))
		s.awaitWills(1)

		clients := make([]mqttClient, 50)
		var connecting sync.WaitGroup
		for i := range clients {
			connecting.Go(func() { clients[i] = must(s.try("", withWill("will", 0))) })
		}
		connecting.Wait()
		s.awaitWills(len(clients) + 1)
		for _, c := range clients[1:] {
			c.disconnect()
		}
		s.ok(clients[0].Close())
		watcher.expect("will", "gone", 1)
		s.awaitWills(1)

		s.stop()
		s = s.restarted()
		s.equal("wills after a graceful stop", must(s.Broker().MQTT().Store().Stats("/")).WillsPublished, 0)
		s.awaitWills(0)
	})
}
