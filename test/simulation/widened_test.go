package simulation

import (
	"errors"
	"io/fs"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/store"
	"github.com/brokerd/brokerd/test/contract"
)

// failsOnce is a node whose first start fails.
type failsOnce struct{ err error }

func (n *failsOnce) Start() (err error) {
	err, n.err = n.err, nil
	return err
}

// widened has a row for each tolerance in the simulation's own rules, named by the rule up to a comma.
// It judges what the rule lets pass, or with planted a fault just beyond that. Package contract has such
// a table too.
var widened = map[string]func(p *pair, planted bool){
	"one primary": func(p *pair, planted bool) {
		p.suffer(isolate, "n1")
		pairings := map[string]meta.Pairing{"n1": {Role: meta.Primary}, "n2": {Role: meta.Standby, Revision: 1}}
		if planted {
			pairings["n3"] = pairings["n1"]
		}
		p.judgeFormerPrimary(pairings)
	},
	"copied again": func(p *pair, planted bool) {
		p.Lanes = map[string]parts{"a": {classic, transient}, "b": {classic}}
		p.suffer(switchover)
		p.suffer(restart, "n1")
		p.checkRecopies("a queue is copied again vhost=a\na queue is copied again vhost=a-upstream\n" + given(planted, "a queue is copied again vhost=b\n"))
	},
	"copied again, after a full disk": func(p *pair, planted bool) {
		p.suffer(switchover)
		time.Sleep(time.Second + given(planted, 5*time.Second)) // fake time: within the first round, or after it
		p.suffer(blackout, "f1")
		p.checkRecopies(`msg="their publishers were told" queue=vault queue_id=1` + "\na queue is copied again vhost=a queue=vault\n")
	},
	"copied again, after a deletion": func(p *pair, planted bool) {
		const gone = `msg="a queue is copied again, because its copy is gone" vhost=a queue=`
		p.Lanes = map[string]parts{"a": {classic, deletions}}
		p.checkRecopies(gone + secondQueue + "\n" + given(planted, gone+"main\n"))
	},
	"length": func(p *pair, planted bool) {
		p.suffer(switchover)
		p.witness.Enqueued("a", "capped", 0, nil, false)
		p.judgeLength("a/capped", 1+given(planted, 1), errors.New("it is over its limit"))
	},
	"vault once": func(p *pair, planted bool) {
		p.suffer(rejoin, "n1")
		p.suffer(switchover)
		p.judgeDeposit(&contract.Publish{By: new(contract.Connection)}, 2+given(planted, 1), classic, false)
	},
	"command": func(p *pair, planted bool) { // after a start from snapshots
		p.suffer(killAll)
		time.Sleep(5*time.Second + given(planted, 2*time.Second))
		p.Judge("command", false, p.hindered(p.Now()), "a hand-back has failed")
	},
	"command, during a conversion": func(p *pair, planted bool) {
		p.suffer(convert)
		time.Sleep(given(planted, 7*time.Second))
		p.Judge("command", false, p.converting(p.Now()), "a switchover has failed")
	},
	"process": func(p *pair, planted bool) {
		n := &failsOnce{store.ErrNoSpace}
		if planted {
			n.err = fs.ErrInvalid
		}
		p.Judge("process", startNode(n) == nil, false, "a start has failed")
	},
	"leak": func(p *pair, planted bool) {
		after := usage{goroutines: map[string]int{"recordNewestQueue": startNodes + given(planted, 10)}}
		p.Judge("leak", after.exceeds(usage{}, startNodes) == nil, false, "goroutines are left")
	},
}

// suffer records an event that takes no time.
func (p *pair) suffer(kind part, nodes ...string) {
	i := incident(kind)
	i.Nodes = nodes
	_ = p.Record(i, func() error { return nil })
}

func TestWidenedRulesFindPlanted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for name, judge := range widened {
			rule, _, _ := strings.Cut(name, ",")
			for _, planted := range []bool{false, true} {
				p := &pair{world: new(world)}
				p.Start = time.Now()
				judge(p, planted)
				if (result{Violations: p.Violations}).breaks(rule) != planted {
					t.Errorf("%s, planted=%t: got %v", name, planted, p.Violations)
				}
			}
		}
	})
}
