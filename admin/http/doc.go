// Package http is a node's HTTP listener. It serves health checks for load balancers and Go
// profiles for administrators. It routes other requests to the Prometheus metrics (admin/metrics),
// the management API below /api (admin/http/api) and the management page (admin/http/page). It
// limits the number of connections, and closes idle ones to admit new clients.
//
// Package node starts a [Server] first and closes it last, so health checks are answered during
// startup and shutdown. The Server reaches the broker only through the handlers and functions in
// [Options], which it calls concurrently.
package http
