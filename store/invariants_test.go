package store

import (
	"testing"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestInvariantsCanFail(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	idle := func() *committer {
		c := &committer{s: &Store{opt: Options{Dir: dir}, memtable: &memtable{id: 1}}, keyLog: new(activeLog), valueLog: new(activeLog)}
		c.s.opt.setDefaults()
		c.keyLog.begin(1)
		c.valueLog.begin(1)
		c.ledger.keys = map[keyHash]int32{{1}: 300, {2}: 400}
		c.s.live.Store(700)
		return c
	}
	idle().commit()
	for rule, spoil := range map[string]func(*committer){
		"no transaction open":     func(c *committer) { c.ledger.note(keyChange{bytes: 300}) },
		"a live key has bytes":    func(c *committer) { c.ledger.keys[keyHash{3}] = 0 },
		"the sum of the ledger":   func(c *committer) { c.s.live.Add(-300) },
		"synced keys <=":          func(c *committer) { c.s.mark.keys++ },
		"a replay fits":           func(c *committer) { c.toReplay = c.s.opt.MinFree },
		"a repair ends":           func(c *committer) { c.s.mends.Add(1) },
		"synced to its end":       func(c *committer) { c.valueLog.end++ },
		"replaces the memtable":   func(c *committer) { c.keyLog.begin(2) },
		"memtable.log bounds":     func(c *committer) { c.keyLog.end++ },
		"synced <= end <= guess":  func(c *committer) { c.keyLog.synced++ },
		"only to allocated space": func(c *committer) { c.valueLog.reserved = 1 },
	} {
		c := idle()
		spoil(c)
		testchecks.Breaks(t, rule, c.commit)
	}
	lazy := result{op: &block.Op{Kind: block.OpGone, Lazy: true}}
	for _, op := range []*block.Op{put(1, 0, 1, 1, 16), put(1, 0, 1, 1, 1024), {Kind: block.OpMark}, {Kind: block.OpBarrier}} {
		c := idle()
		c.group = []result{lazy, {op: op}, lazy}
		testchecks.Breaks(t, "a completed op is durable", c.checkInvariants)
	}
}
