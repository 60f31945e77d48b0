package testcluster

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/store/segment"
)

// A kill keeps every earlier write and no later one. A power cut keeps only what is synced for sure.
func TestWhatSurvives(t *testing.T) {
	t.Parallel()
	Run(t, func(t *testing.T) {
		const size = 100 * sector
		n := StartOne(t)
		f, err := n.process.Load().Segments(segment.Dir(n.Config.DataDir)).Open("file", true)
		check(t, err)
		defer f.Close()
		write := func(b byte) {
			_, err := f.WriteAt(bytes.Repeat([]byte{b}, size), int64(b)*size)
			check(t, err)
		}
		count := func(b byte) int {
			content, err := os.ReadFile(filepath.Join(n.Config.DataDir, "file"))
			check(t, err)
			return bytes.Count(content, []byte{b})
		}
		const synced, unsynced, late = 1, 2, 3
		write(synced)
		check(t, f.Sync())
		write(unsynced)
		n.Kill()
		write(late)
		if check(t, f.Sync()); count(synced) != size || count(unsynced) != size || count(late) != 0 {
			t.Errorf("after a kill: %d synced, %d unsynced and %d late bytes", count(synced), count(unsynced), count(late))
		}
		if n.PowerCut(); count(synced) != size || count(unsynced) == size {
			t.Errorf("after a power cut: %d synced and %d unsynced bytes", count(synced), count(unsynced))
		}
	})
}

// A power cut takes confirmed messages from a store that does not sync, and none from one that does.
func TestPowerCutReachesTheStore(t *testing.T) {
	t.Parallel()
	for syncs, edit := range map[bool]func(*config.Config){true: SyncStore, false: func(*config.Config) {}} {
		Run(t, func(t *testing.T) {
			const messages = 20
			n := Start(t, 1, edit).Nodes[0]
			ch := channel(t, n)
			_, err := ch.QueueDeclare("q", true, false, false, false, nil)
			check(t, err)
			for range messages {
				m := amqp.Publishing{DeliveryMode: amqp.Persistent, Body: bytes.Repeat([]byte{1}, 2*sector)}
				confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false, m)
				check(t, err)
				confirm.Wait()
			}
			n.SeedDisk(1)
			n.PowerCut()
			check(t, n.Start())
			q, err := channel(t, n).QueueDeclarePassive("q", true, false, false, false, nil)
			check(t, err)
			if (q.Messages == messages) != syncs {
				t.Errorf("syncs: %t, and %d of %d messages are left", syncs, q.Messages, messages)
			}
		})
	}
}
