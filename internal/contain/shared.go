package contain

import "strings"

const module = "github.com/brokerd/brokerd/"

// shared says which code changes state that outlives one connection, link or call. A key is a
// package with all below it, only those below it (with a /), a type or a function. The longest that
// matches decides. A new type with a lock that several clients take belongs here.
var shared = map[string]bool{
	"amqp/queue": true, "amqp/stream": true, "amqp/block": true, "amqp/deadletter": true, "amqp/dedup": true, "store": true,
	"internal/budget": true, "internal/invariant": true, "internal/mpsc": true, "internal/socket.Idle": true, "internal/tasks.Tasks": true,

	// The packages below cluster are shared, but for those that check requests or read immutable state.
	"cluster/": true, "cluster/meta.State": false, "cluster.engine": true, "cluster.engines": true, "cluster.usage": true,
	"cluster.typeReview": true, "cluster.nameLocks": true,
	"cluster/auth": false, "cluster/mqttsession": false, "cluster/policy": false, "cluster/routing": false, "amqp/block.Parse": false,
	"cluster.Access.Close": true, "cluster.Broker.VHostUsage": true, "cluster.Broker.reviewed": true,
	"cluster.routes.setTap": true, "cluster.Broker.start": true, "cluster.Broker.takeEffect": true,
	"cluster/auth.throttle": true, "cluster/auth.passwords": true, "cluster/auth.refusalPace": true,
	"cluster/auth.cache": true, "cluster/auth.askedGrants": true,
	"cluster/auth.Watches": true, "cluster/auth.Watches.While": false,
	"cluster/policy.Live": true, "cluster/routing.Inflow": true, "cluster/routing.Queue.Count": true,

	// A queue relies on what Deliveries says of the messages that it holds.
	"frontend.Deliveries": true, "frontend.Deliveries.Consume": false, "frontend.Deliveries.consumeArguments": false,
	"frontend.Consumer": true, "frontend.publishBuffer": true, "frontend.heldBacklogs": true, "frontend.replies": true,
	"frontend.roomLocks": true, "frontend.Tracer": true,
	"frontend.Server": true, "frontend.Server.Local": false, "frontend.Server.Publish": false, "frontend.Server.publish": false,
	"frontend/transport.Listeners": true, "frontend/link.Supervisor": true, "frontend/link.Reporter": true,

	"node/spans.Tracer.hold": true, "node/spans.Tracer.Settled": true,

	"internal/raftlag": true, "internal/slots.Pool": true, "admin.lobby": true,
	"admin/rates.Meter": true, "admin/timeline.Recorder": true, "admin.queueIndex": true, "admin.Logs": true, "admin/http.connLimit": true, "admin/http/api.shares": true,
}

var receiverMarks = strings.NewReplacer("(*", "", ")", "", "[...]", "")

// isShared takes a name as the runtime gives it, without the module.
func isShared(function string) bool {
	for name := receiverMarks.Replace(function); ; {
		if is, listed := shared[name]; listed {
			return is
		}
		end := strings.LastIndexAny(name, "./")
		if end < 0 {
			return false
		}
		if name[end] == '/' && shared[name[:end+1]] {
			return true
		}
		name = name[:end]
	}
}
