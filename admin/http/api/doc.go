// Package api implements RabbitMQ's HTTP management API below /api, for clients such as
// rabbitmqadmin, Terraform and KEDA (docs/behaviour.md 23). Package node creates one [API] for each
// node, and admin/http serves it.
//
// The package mostly translates HTTP to the gRPC admin API, which it calls in the same process
// ([admin.Server.As]). It requests changes as the logged-in user, so both APIs apply the same
// checks. It reads definitions, such as users and bindings, from the node's copy of the cluster
// metadata. Stats, connections and consumers come from the admin API, which queries all nodes. The
// table in routes.go says which users may call each route, because RabbitMQ's rules differ slightly
// from those of the admin API.
//
// Routes that RabbitMQ does not have are below /api/brokerd (ownroutes.go). They mainly serve the
// management page, which logs in with a session cookie (session.go, signon.go).
//
// Each kind of object has its own file. A handler returns a value, which is encoded as JSON, or an
// error, which is converted to the status and text that RabbitMQ would send.
//
// An API is safe for concurrent use. It limits the requests in progress, in total and for each
// user. Except for message traces, a response is built completely before it is sent, so a slow
// client does not delay other requests.
package api
