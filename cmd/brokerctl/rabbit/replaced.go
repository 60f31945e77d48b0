package rabbit

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/internal/shell"
)

// Replaced are RabbitMQ's commands that have no meaning here, with advice. Those marked done
// succeed, because scripts use them to ask for something that is already true.
var Replaced = []struct {
	Names   string
	answer  string
	Done    bool
	example string // arguments
}{
	{Names: "rotate_logs", Done: true,
		answer: "brokerd rotates a log file as log.file says, and opens it again if another program moves it"},
	{Names: "enable_feature_flag", Done: true, example: "all",
		answer: "there are no feature flags: what all nodes of the cluster know is in use as soon as the last one is upgraded"},
	{Names: "coordinator_status", Done: true,
		answer: "streams need no coordinator, their members elect a leader: brokerctl streams status shows them"},
	{Names: "activate_stream_consumer", Done: true, example: "--stream clicks --reference billing",
		answer: "a stream's leader keeps one consumer of each group active by itself: list_stream_group_consumers shows which"},
	{Names: "set_stream_retention_policy", example: "clicks 7D",
		answer: "retention is set by a policy with max-age or max-length-bytes: brokerctl policies set --apply-to streams"},
	{Names: "post_upgrade", Done: true,
		answer: "there is nothing to wait for: brokerctl cluster rebalance spreads the leaders, and brokerctl upgrade plan shows what is left of an upgrade"},
	{Names: "await_online_synchronized_mirror check_if_node_is_mirror_sync_critical check_if_cluster_has_classic_queue_mirroring_policy " +
		"remove_classic_queue_mirroring_from_policies", Done: true,
		answer: "queues have no mirrors, and a new member of a quorum queue counts once it has caught up: there is nothing to wait for"},
	{Names: "list_policies_with_classic_queue_mirroring list_operator_policies_with_classic_queue_mirroring", Done: true,
		answer: "no policy mirrors classic queues: brokerctl queues convert gives a queue copies"},
	{Names: "reclaim_quorum_memory force_gc", Done: true, answer: "brokerd gives memory back by itself: brokerctl status shows what it uses"},
	{Names: "hipe_compile", Done: true, answer: "brokerd is compiled to machine code already"},
	{Names: "restart_vhost reconcile_vhosts", Done: true, answer: "a virtual host runs as long as its node does: brokerctl health says what is wrong"},
	{Names: "check_if_any_deprecated_features_are_used", Done: true, answer: "no features are deprecated"},
	{Names: "certificates", answer: "brokerctl nodes show lists the certificates, check_certificate_expiration looks at their dates"},
	{Names: "list_hashes", answer: "brokerd encrypts no values of its configuration, so it has no hashes for that: auth.password_hash chooses the hash of passwords"},
	{Names: "cipher_suites list_ciphers", answer: "the ciphers are those that Go considers safe: amqp.tls.min_version chooses the oldest version of TLS"},
	{Names: "encode decode encrypt_conf_value decrypt_conf_value", example: "secret", answer: "RabbitMQ mode reads values that RabbitMQ has encrypted, but makes none: give secrets as environment variables, or in a file that only brokerd may read"},
	{Names: "command_line_arguments os_env", answer: "brokerctl environment shows all settings, " + shell.Server("config print") + " where they come from"},
	{Names: "list_network_interfaces resolve_hostname resolver_info", answer: "ask the system of the node: ip address, getent hosts"},
	{Names: "enable_auth_attempt_source_tracking disable_auth_attempt_source_tracking",
		answer: "brokerctl logs shows who was refused and from where"},
	{Names: "discover_peers", answer: "cluster.join lists the members that a node asks to take it in: brokerctl environment shows it"},
	{Names: "schema_info", answer: "use brokerctl cluster status"},
	{Names: "decommission_mqtt_node",
		answer: "MQTT keeps no list of nodes of its own"},
	{Names: "autocomplete", example: "list_q", answer: "use brokerctl completion"},
	{Names: "maybe_stuck",
		answer: "/debug/pprof/goroutine?debug=2 on the HTTP listener shows what each goroutine waits for; brokerctl doctor looks for trouble"},
	{Names: "force_boot force_standalone_khepri_boot",
		answer: "a node starts as soon as a majority of its cluster does; if that is lost for ever, " + shell.Server("recover") + " makes a cluster of the node that is left"},
	{Names: "sync_queue cancel_sync_queue", example: "orders",
		answer: "queues have no mirrors: brokerctl queues show names the leader, brokerctl queues move changes it"},
	{Names: "update_cluster_nodes rename_cluster_node change_cluster_node_type", example: "node1",
		answer: "a node is known by the id in its data directory: its name and address may change from one start to the next (node.name, cluster.advertise)"},
	{Names: "eval_file exec remote_shell erlang_version erlang_cookie_hash erlang_cookie_sources runtime_thread_stats", example: "1",
		answer: noErlang},
	{Names: "log_location", answer: "brokerd logs to the console, and to log.file.path if that is set: brokerctl logs shows the last lines"},
	{Names: "observer", answer: "use brokerctl top"},
	{Names: "force_checkpoint", Done: true, answer: "the logs of quorum queues are compacted continuously: there are no checkpoints to force"},
	{Names: "reset_stats_db", Done: true, answer: "there is no statistics database: each node keeps a bounded history in memory"},
	{Names: "add_signing_key add_uaa_key", answer: "signing keys come from the provider, or from the files that the settings auth.oauth2 name"},
	{Names: "consistent_hash_exchange_ring_state", example: "shards", answer: "brokerctl route explain shows which queue gets a routing key"},
}

const noErlang = "there is no Erlang: brokerctl help shows what there is, and --output json gives scripts all of it"

// rabbitReplaced builds commands that accept any arguments and print what to do instead.
func rabbitReplaced() (commands []*cobra.Command) {
	for _, r := range Replaced {
		for name := range strings.FieldsSeq(r.Names) {
			cmd := &cobra.Command{Use: name, Short: r.answer, Hidden: true, Example: ctl.Indent(strings.TrimSpace("brokerctl " + name + " " + r.example)),
				Args: cobra.ArbitraryArgs, DisableFlagParsing: true, ValidArgsFunction: cobra.NoFileCompletions}
			cmd.RunE = func(cmd *cobra.Command, args []string) error {
				if r.Done && asksForJSON(args) {
					var result any = map[string]string{"result": "ok", "message": r.answer}
					if strings.HasPrefix(name, "list_") {
						result = []any{}
					}
					return ctl.WriteProblem(json.NewEncoder(cmd.OutOrStdout()).Encode(result))
				}
				if r.Done {
					_, err := fmt.Fprintln(cmd.OutOrStdout(), r.answer)
					return ctl.WriteProblem(err)
				}
				return ctl.Usagef("%s is not done here: %s", name, r.answer)
			}
			commands = append(commands, cmd)
		}
	}
	return commands
}
