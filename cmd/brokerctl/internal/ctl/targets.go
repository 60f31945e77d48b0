package ctl

import (
	"slices"

	"github.com/spf13/pflag"
)

// handleMessages has patterns for the commands that can move or destroy messages. In them, an unset
// variable of a script must not select the default queue, node or cluster without a warning.
var handleMessages = []string{
	"queues delete", "queues purge", "queues get", "queues redrive", "queues move", "queues convert", "queues alter", "queues recover",
	"queues *-member", "queues grow", "queues shrink", "messages delete", "messages move", "messages edit",
	"delayed cancel", "delayed release", "streams delete", "streams trim", "streams super delete", "mqtt * delete",
	"exchanges delete", "exchanges convert", "exchanges alter", "vhosts delete", "policies set", "policies delete",
	"parameters set", "parameters delete", "shovels set", "shovels enable", "shovels delete",
	"federation set", "federation enable", "federation delete", "definitions import", "definitions apply",
	"backup restore", "undo restore", "undo erase", "migrate start", "migrate finish", "migrate abort", "migrate back",
	"cluster join", "cluster leave", "cluster remove", "cluster rebalance", "nodes drain", "nodes reset", "migrate trial", "migrate trial clear",
	"standby follow", "standby promote", "standby switchover", "standby rescue", "standby hand-back", "standby detach",

	"delete_queue", "purge_queue", "delete_super_stream", "delete_vhost", "delete_shovel", "import_definitions",
	"*_member", "*_replica", "grow*", "shrink", "rebalance", "drain", "reset", "force_reset", "join_cluster", "forget_cluster_node",
	"*_policy", "set_parameter", "clear_parameter",
}

// targetFlags say what a command acts on, or where messages go. Filters and --vhost are the matter of
// checkFilters.
var targetFlags = []string{"name", "queue", "exchange", "to", "as", "node", "vhosts", "from", "amqp", "apply-to", "context", "config"}

// emptyTarget finds a target without a value.
func (c *Call) emptyTarget() (err error) {
	c.Cmd.Flags().Visit(func(f *pflag.Flag) {
		empty := f.Value.String() == ""
		if list, ok := f.Value.(pflag.SliceValue); ok {
			empty = len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
		}
		noPlace := (f.Name == "address" || f.Name == "data-dir") && c.address+c.dataDir == "" // one is enough
		if noPlace || (empty && slices.Contains(targetFlags, f.Name)) {
			err = Usagef("--%s is empty, and selects the default; give a value or leave it out", f.Name)
		}
		if empty && f.Name == "routing-key" {
			err = Usagef("--routing-key is empty; leave it out unless the empty key is meant")
		}
	})
	if len(c.Args) > 0 && c.Args[0] == "" {
		return Usagef("the first argument is empty; give a value")
	}
	return err
}

// warnOfTargets warns of a command line that may move or destroy other messages than were meant. It
// refuses nothing, because released scripts rely on such lines.
func (c *Call) warnOfTargets() {
	if empty := c.emptyTarget(); empty != nil && c.isOneOf(handleMessages) {
		c.Warn("%v", empty)
	}
}
