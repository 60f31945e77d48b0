package simulation

import (
	"os"
	"path/filepath"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// definitionsFile has all nodes of both sites load one file. The operator then deletes its user and
// raises its limit, which no start and no change of the primary may undo.
const definitionsFile part = "definitions-file"

const (
	leaver        = "leaver"
	filedMessages = 5
)

// filed returns the definitions of a queue with that limit.
func (w *world) filed(limit int) definitions {
	vhost := string(definitionsFile)
	d := definitions{"vhosts": {{"name": vhost}}}
	d.queue(vhost, vaultQueue, topicExchange, object{"x-queue-type": pick(w.random(definitionsFile), queues...)})
	d.add("policies", vhost, "limit", object{"pattern": "", "apply-to": "queues", "definition": object{"max-length": limit}})
	return d
}

func (w *world) writeDefinitionsFile() {
	if w.plans(definitionsFile) {
		d := w.filed(1)
		d["users"] = []object{{"name": leaver, "password": leaver, "tags": ""}}
		w.file = filepath.Join(w.t.TempDir(), "definitions.json")
		w.require("setup", os.WriteFile(w.file, toJSON(d), 0o600))
	}
}

func (w *world) overruledFile(p part) workload {
	v := w.newVisitor(p, "operator")
	return workload{
		start: func() {
			w.load(w.filed(1000))
			w.require("setup", failure(w.admin().DeleteUser(w.call(), &adminv1.DeleteUserRequest{Name: leaver})))
			w.require("setup", failure(v.deposit(w.members()[0], "", vaultQueue, filedMessages)))
		},
		finish: func() {},
		check: func() {
			n := pick(v.rng, w.members()...)
			w.require("process", n.Stop())
			w.require("process", n.Start())
			w.await("health", w.healthy)
			w.Judge("file", n.Broker().State().User(leaver) == nil, false, "the deleted user is back")
			ids, err := v.fetch(n, vaultQueue, adminv1.AckMode_ACK_MODE_REQUEUE)
			w.Judge("file", len(ids) >= filedMessages, false, "of %d messages, %v are left: %v", filedMessages, ids, err)
		},
	}
}
