// Package api is the management API of RabbitMQ over HTTP, below /api: what rabbitmqadmin, Terraform, KEDA, exporters and test suites of client
// libraries ask a broker (docs/behaviour.md 23).
//
// It translates and decides little. Every change goes to the admin API ([admin.Server.As]) in the name of the user who has logged in, so that
// both have one set of checks. What the metadata know is read from the broker's state; what only nodes know comes from the
// admin API as well, which asks all of them. What it does decide, by the table in routes.go, is who may look at a route, because RabbitMQ
// draws that line a little differently than the admin API.
//
// What RabbitMQ's API lacks is below /api/brokerd (ownroutes.go): above all for the management page, which logs in by a session (session.go).
//
// There is a file for each noun. A handler returns a value, which becomes JSON, or an error, which becomes RabbitMQ's words for it.
//
// An [API] belongs to one node and is safe for concurrent use. An answer is made as a whole before it is sent, so a slow reader holds
// nothing but its own connection.
package api
