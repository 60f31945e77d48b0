package main

import (
	"path/filepath"
	"testing"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestNightlyJobOfARebuiltCluster(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	lost, rebuilt, dir := startSites(t)
	series := filepath.Join(dir, "series")
	nightly := "backup create " + series + " --keep 1"
	lost.expect("queues declare orders", 0, "")
	lost.expect("queues publish orders socks --persistent", 0, "")
	lost.expect(nightly, 0, "1 messages")
	for range 2 {
		rebuilt.expect(nightly, 0, "of another cluster")
	}
	rebuilt.expect("backup restore "+series+" --queue orders", client.ExitData, "different clusters")
	rebuilt.expect("backup restore "+series, 0, "restored 1 queues with 1 messages")
	rebuilt.expect("queues publish orders shoes --persistent", 0, "")
	rebuilt.expect(nightly, 0, "stays until you delete it")
	lost.expect("backup restore "+series+" --vhost / --as copy", 0, "with 2 messages")

	rebuilt.expect("backup create "+dir, 1, "not empty")
	rebuilt.expect("doctor backups", 0, `(?s)last\s+success.*last\s+failure`)
	rebuilt.expect("backup forget", 0, "no further backup")
	rebuilt.expect("doctor backups --output json", 0, `^\[\s*\]`)
}

func TestBackupOfOneVHostDisplacesNoFullOne(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	lost, rebuilt, dir := startSites(t)
	series := filepath.Join(dir, "series")
	fill := func(vhost string) { lost.expect("queues publish work m --persistent --vhost "+vhost, 0, "") }
	for _, vhost := range []string{"shop", "billing"} {
		lost.expect("vhosts create "+vhost, 0, "")
		lost.expect("queues declare work --vhost "+vhost, 0, "")
		fill(vhost)
	}
	lost.expect("backup create "+series+" --keep 1", 0, "with 2 messages")
	for range 2 {
		fill("shop")
		lost.expect("backup create "+series+" --keep 1 --vhost shop", 0, "saved 1 queues")
	}
	for range 2 {
		rebuilt.expect("backup restore "+series, 0, "(?s)restored 2 queues with 2 messages.*has only vhost 'shop'")
	}
	rebuilt.expect("backup restore "+series+" --vhost shop --as shop2", 0, "with 3 messages")
	rebuilt.expect("backup restore "+series+" --vhost billing --as billing2", 0, "with 1 messages")
	rebuilt.expect("queues purge work --vhost billing --yes", 0, "")
	rebuilt.expect("backup restore "+series, client.ExitFailure, "queue 'work' in vhost 'billing': .* is 0 instead of 1")
}
