package management

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/brokerd/brokerd/cluster/meta"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

// everyKind has a definition of each kind. Its number changes all that can be changed.
const everyKind = `{
"vhosts": [{"name": "v", "metadata": {"description": "version %[1]d"}}],
"users": [{"name": "u", "password": "secret-%[1]d", "tags": ["tag%[1]d"], "limits": {"max-channels": %[1]d}}],
"permissions": [{"user": "u", "vhost": "v", "configure": "c%[1]d", "write": ".*", "read": ".*"}],
"topic_permissions": [{"user": "u", "vhost": "v", "exchange": "x", "write": "w%[1]d", "read": ".*"}],
"global_parameters": [{"name": "g", "value": %[1]d}],
"parameters": [{"vhost": "v", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 1%[1]d}}],
"policies": [{"vhost": "v", "name": "p", "pattern": "^q", "apply-to": "queues", "priority": 0, "definition": {"max-length": %[1]d}}],
"queues": [{"vhost": "v", "name": "q%[1]d", "durable": true, "auto_delete": false, "arguments": {"x-message-ttl": 1000}}],
"exchanges": [{"vhost": "v", "name": "x", "type": "topic", "durable": true, "auto_delete": false, "arguments": {}}],
"bindings": [
 {"vhost": "v", "source": "x", "destination": "q%[1]d", "destination_type": "queue", "routing_key": "k", "arguments": {}},
 {"vhost": "v", "source": "amq.direct", "destination": "x", "destination_type": "exchange", "routing_key": "k%[1]d", "arguments": {}}]}`

func TestDefinitionsFollow(t *testing.T) {
	testwait.Long(t)
	simulate(t, func(t *testing.T) {
		a, b := startSource(t, 1), startSite(t, 1)
		b.putUser("replaced", password, "administrator")
		b.follow(a)
		for range 2 {
			changeDefinitions(a, b)
			b.takeOver(a)
			a, b = b, a
		}
	})
}

func changeDefinitions(a, b *site) {
	ctx, api, last := a.ctx, a.admin, a.export()
	follows := func(_ any, err error) {
		a.t.Helper()
		a.must(err)
		b.awaitCopy()
		now := a.export()
		a.equal("the step changed the definitions", now != last, true)
		b.equal("definitions", b.export(), now)
		last = now
	}
	for _, n := range []int{1, 2} {
		a.define(fmt.Sprintf(everyKind, n))
		follows(api.PutPolicy(ctx, &adminv1.PutPolicyRequest{Policy: &adminv1.Policy{Vhost: "v", Name: "o", Operator: true,
			Pattern: "^q", ApplyTo: "queues", Definition: fmt.Sprintf(`{"max-length": %d}`, n)}}))
	}
	follows(api.DeleteBinding(ctx, &adminv1.DeleteBindingRequest{Binding: &adminv1.Binding{Vhost: "v", Source: "x", Destination: "q1",
		DestinationType: adminv1.DestinationType_DESTINATION_TYPE_QUEUE, RoutingKey: "k"}}))
	follows(api.DeleteQueue(ctx, &adminv1.DeleteQueueRequest{Vhost: "v", Name: "q2"}))
	follows(api.ClearTopicPermission(ctx, &adminv1.ClearTopicPermissionRequest{User: "u", Vhost: "v", Exchange: "x"}))
	a.ok(api.DeleteExchange(ctx, &adminv1.DeleteExchangeRequest{Vhost: "v", Name: "x"}))
	follows(api.DeclareExchange(ctx, &adminv1.DeclareExchangeRequest{Exchange: &adminv1.Exchange{Vhost: "v", Name: "x", Type: "fanout", Durable: true}}))
	follows(api.DeleteExchange(ctx, &adminv1.DeleteExchangeRequest{Vhost: "v", Name: "x"}))
	follows(api.DeletePolicy(ctx, &adminv1.DeletePolicyRequest{Vhost: "v", Name: "p"}))
	follows(api.DeletePolicy(ctx, &adminv1.DeletePolicyRequest{Vhost: "v", Name: "o", Operator: true}))
	follows(api.DeleteParameter(ctx, &adminv1.DeleteParameterRequest{Name: "g"}))
	follows(api.ClearVHostLimits(ctx, &adminv1.ClearVHostLimitsRequest{Vhost: "v"}))
	follows(api.ClearUserLimits(ctx, &adminv1.ClearUserLimitsRequest{User: "u"}))
	follows(api.ClearPermission(ctx, &adminv1.ClearPermissionRequest{User: "u", Vhost: "v"}))
	follows(api.DeleteUser(ctx, &adminv1.DeleteUserRequest{Name: "u"}))
	follows(api.DeleteVHost(ctx, &adminv1.DeleteVHostRequest{Name: "v"}))
}

func TestQueuesChange(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startPair(t)
		a.propose(meta.SetBehaviour{Release: meta.Release05}) // the standby keeps deleted queues also without undo
		other := map[string]string{"classic": "quorum", "quorum": "classic"}
		fates := []string{"-again", "-converted", "-purged"}
		for _, kind := range queueTypes {
			for _, fate := range fates {
				a.declare(kind+fate, kind, nil)
				a.put(kind+fate, "1", "2")
			}
		}
		a.ok(a.channel().QueueDeclare("fleeting-queue", true, false, true, false, nil))
		b.awaitCopy()
		queues, err := b.admin.ListQueues(b.ctx, &adminv1.ListQueuesRequest{})
		b.must(err)
		b.equal("an exclusive queue has followed", strings.Contains(queues.String()+b.export(), "fleeting"), false)

		a.ok(a.channel().QueueDelete("q", false, false, false))
		for _, kind := range queueTypes {
			a.ok(a.channel().QueueDelete(kind+"-again", false, false, false))
			a.declare(kind+"-again", kind, nil)
			a.ok(a.admin.ConvertQueue(a.ctx, &adminv1.ConvertQueueRequest{Vhost: "/", Name: kind + "-converted", Type: other[kind]}))
			a.ok(a.channel().QueuePurge(kind+"-purged", false))
		}
		b.awaitCopy()
		a.must(a.Nodes[0].Stop()) // an empty queue may then use its offsets again
		a.must(a.StartAll())
		for _, kind := range queueTypes {
			for _, fate := range fates {
				a.put(kind+fate, "3")
			}
		}
		b.awaitCopy()
		b.takeOver(a)
		for _, kind := range queueTypes {
			b.equal("the converted type", b.queue(kind+"-converted").GetType(), other[kind])
			b.expectFlags(kind+"-converted", "1", "2", "3")
			b.expectFlags(kind+"-again", "3")
			b.expectFlags(kind+"-purged", "3")
		}
		kept, err := b.admin.ListKept(b.ctx, &adminv1.ListKeptRequest{Vhost: "/"})
		b.must(err)
		if !slices.ContainsFunc(kept.GetKept(), func(k *adminv1.Kept) bool { return k.GetQueue() == "q" && k.GetMessages() == 1 }) {
			t.Errorf("undo has %v, want the message of the deleted queue q", kept)
		}
	})
}
