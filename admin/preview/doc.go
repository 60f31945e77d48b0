// Package preview works out what a change does to queues and exchanges, and how many of their
// messages it discards. Policies, alterations, imports, conversions, upgrades and migrations all
// ask it. It resolves settings by package policy, routes by package routing, and changes nothing.
//
// It reads the figures of queues, but no messages. So a count is exact only if it depends neither on
// the keys, headers, sizes and past of single messages, nor on consumers, nor on timing. Otherwise it
// is an upper bound. Timing matters because no change is atomic: each queue learns of a policy on its
// own, and an import takes many steps. A preview therefore considers every stage that a queue can
// pass through (stages.go), and every route that can exist meanwhile (routes.go). It then follows the
// messages that each queue gives up (backlog.go) to their end (flow.go).
//
// final.go has the steps that cannot be taken back: outright deletions, and the end of a downgrade.
//
// A [Cluster] is safe for concurrent use.
package preview
