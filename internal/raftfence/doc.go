// Package raftfence keeps a Raft member that has lost data from harming its group.
//
// Raft assumes that a member never forgets an entry, a term or a vote. A member that does can help
// to elect a leader that lacks committed entries, or acknowledge a deposed leader. The owner of a
// damaged log therefore calls [Raise] before it starts Raft on what is left. The member then goes
// through two steps, both of which survive a restart:
//
//  1. Survey. It refuses all Raft messages and asks the other members for their term and the end of
//     their log. The answers bound what it can have promised (see bounds).
//  2. Catch-up. It follows leaders of that term or later, and votes only in later terms, for
//     candidates whose log reaches that end. It does not lead until its own log does. While there
//     is no leader it repeats the survey, because the member with that end may have failed.
//
// A member that discards its log on purpose still knows the end, and skips the survey
// ([Fence.Pledge]). If a majority has lost data, the survey cannot succeed. The group then waits for
// an operator, who accepts the loss ([Lower]).
//
// # Use
//
// Every member has a Fence, because it also answers the surveys of others. The owner passes each
// incoming message, heartbeats included, through [Fence.Admit], gives [Fence.Stable] to Raft, calls
// [Fence.Run], and sends no vote or pre-vote requests while [Fence.Raised] is true. A fence that is
// down costs one atomic load for each message.
//
// A Fence is safe for concurrent use.
package raftfence
