// Package upgrade lists the behaviours that releases have changed. A cluster keeps the behaviour of
// the release that it came from (meta.State.Behaviour) until its operator finishes the upgrade.
//
// Code asks [Change.In], or [Explicit.Has] for a change with a setting. The admin API asks
// [Survey.Effects] what finishing would do, and a test writes the manual's list from the table.
//
// A new default, limit or name needs a row. A fix for a loss, or for a way around a right, needs one
// only if it stores something that the last release cannot read.
//
// The package does no I/O, and is safe for concurrent use.
package upgrade
