// Package preview works out what a change does to queues and exchanges, and how many of their
// messages it discards. Policies, alterations, imports, conversions, upgrades and migrations all
// ask it. It resolves settings by package policy, routes by package routing, and changes nothing.
//
// It reads the figures of queues, but no messages. So a count is exact only if it depends neither on
// the keys, headers, sizes and past of single messages, nor on consumers, nor on timing. Otherwise it
// is an upper bound. Timing matters because each queue learns of a change on its own node
// (stages.go). A preview follows the messages that each queue gives up (backlog.go) along their routes
// (routes.go) to their end (flow.go).
//
// final.go has the steps that cannot be taken back: outright deletions, and the end of a
// downgrade. links.go has what a link deletes when it ends.
//
// A [Cluster] is safe for concurrent use.
package preview
