package simulation

import "github.com/brokerd/brokerd/test/contract"

// seriesRules must each judge a case in any series without a focus; turns.go sees to that.
var seriesRules = []string{
	"again", contract.QuorumAcks, "alarm", "altered", "auto-delete", "auto-delete ends", "backup", "books",
	"books taken over", "bytes", "changed", "counted", "delayed job", "dropped", "early", "exclusive",
	"exclusive ends", "expiring", "expiring ends", "fast confirm", "fast declare", "foreign", "gap", "history",
	"interrupted", "kept", "lease", "length", "limit", "lost", "marked", "operation", "order", "paced", "paused",
	"priority", "rate", "redrive", "rejoin", "removed", "repeat", "restored", "retained", "retention", "returned",
	"shared", "single", "stored", "ttl", "undo", "undone once", "will", "broadcast", "second process",
	"deployed", "one topology", "whole file",
}

// standbyRules is seriesRules for a series with a standby.
var standbyRules = []string{
	"backup", "broadcast", "command", "dated", "file", "handed back", "kept", "lost", "promoted", "rescued", "still",
	"tenant", "token", "vault",
}

// rules explains the rules that the simulation checks beside those of package contract.
var rules = map[string]string{
	"operation": "A failed request of the operator has a fault as its cause.",
	"upkeep":    "So has a failed move, conversion, drain, pause, backup, change of a policy or definitions file.",
	"stale":     "Every node that is not cut off routes by an answered bind or unbind.",
	"metadata":  "Answered binds and unbinds last, and all nodes export the same definitions.",
	"forgotten": "A member keeps its term, its vote and its part of a stream, or knows of the loss.",
	"health":    "The health check fails while a node is down, cut off or hung, and passes afterwards.",
	"stuck":     "After the faults each publisher gets through, and all queues drain.",
	"returned":  "After a disk was full, a graceful restart brings no message back.",
	"restored":  "A restored cluster delivers what a restarted one does, also after policies have changed.",
	"rejoin":    "A node that has not forked has no routes of its own.",
	"upgrade":   "A cluster keeps its behaviour until upgrade finish, which succeeds if it is repeated, and lasts.",
	"rerouted":  "An exchange keeps its unroutable messages, and a restore routes them again.",
	"managed":   "Owners and altered arguments last, also through a backup, a switchover and a rejoin.",
	"leak":      "Consumers, goroutines and memory go with their clients and virtual hosts.",
	"process":   "Nodes stop and start without an error.",
	"crash":     "No node panics, breaks an invariant, logs an internal error, or stops fake time.",

	"broadcast":       "Each queue delivers a large body intact, whatever the others have done with it.",
	"lagging confirm": "A message that was confirmed while its leader's disk hung survives a power cut.",
	"lagging declare": "So does a change of the metadata.",

	"second process": "The doctor names a process that runs beside its member, and it never takes that place.",

	"fast confirm": "A sick node does not slow the confirms of quorum queues on other nodes.",
	"fast declare": "A sick node does not slow declarations on other nodes.",

	"command":      "A command of the pair succeeds if it is repeated, and at once if nothing disturbs it.",
	"one primary":  "Only a forced promotion makes two primaries, and only until they can reach each other.",
	"resumes":      "After a failed switchover one of the clusters serves again.",
	"refuses":      "A standby refuses clients.",
	"catches up":   "After the faults the standby has the primary's definitions and messages.",
	"copied again": "A queue is copied anew only after a rejoin, its deletion, or a restart of a former primary with unstored messages.",
	"token":        "A message that goes from queue to queue is always in one of them.",
	"vault":        "A queue without consumers keeps each message through all changes of the primary.",
	"vault once":   "It has a message twice only after a rescue or a hand-back.",
	"still":        "A standby that hears nothing, or hears a wrong source, keeps all that it has.",
	"handed back":  "The standby keeps what the primary has lost, says so, and hands it back.",
	"tenant":       "A virtual host has its own messages, and none of an earlier one of its name.",
	"erased":       "What was deleted for ever stays away, also on the other site.",
	"file":         "An unchanged definitions file undoes no later change.",
	"complains":    "Both sites report a password that the other refuses.",
	"dated":        "The backup of a standby has the time up to which its copy is complete.",
	"feeds":        "The primary's queues feed a standby while it follows, and forget a dead one.",
}
