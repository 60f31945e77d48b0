// Package federation links exchanges and queues to their counterparts on other brokers, as
// RabbitMQ's plugin does and compatibly with it. The other broker is the upstream; messages flow
// from there to this cluster, the downstream. The upstream needs no configuration.
//
// Parameters define upstreams and sets of them, and policies say which exchanges and queues use
// which. [Register] derives one job of package link from each such pair. That package connects,
// moves messages, retries, and runs each job once in the cluster.
//
// An exchange link copies messages. It declares a buffer queue upstream, and mirrors the bindings
// of the downstream exchange there, so that only wanted messages travel:
//
//	upstream exchange -> mirrored bindings -> mirror exchange -> buffer queue ~~> downstream exchange
//
// Messages and mirrored bindings list the brokers that they have passed, which bounds their hops
// and ends loops; see exchange.Site.
//
// A queue link moves messages. It runs on the leader of the downstream queue, and consumes from the
// upstream queue only while local consumers have nothing to do; see queue.Demand.
//
// The package stores nothing. A link that starts on another node finds its state upstream.
package federation
