package main

import (
	"bytes"
	"context"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/test/kit/testwait"
)

// oneOf matches the words of list, which are regular expressions with : for a space.
func oneOf(list string) func(string) bool {
	all := strings.ReplaceAll(strings.Join(strings.Fields(list), "|"), ":", " ")
	return regexp.MustCompile("^(" + all + ")$").MatchString
}

// eachCommand visits the commands that use a node or a context, without the name of the program.
func eachCommand(visit func(name string, cmd *cobra.Command)) {
	each(rootCommand("", false), func(cmd *cobra.Command) {
		if !cmd.HasSubCommands() && cmd.Flag("context") != nil {
			visit(strings.TrimPrefix(cmd.CommandPath(), "brokerctl "), cmd)
		}
	})
}

// firstWarning ends a command at its first warning, before it changes anything.
type firstWarning struct {
	bytes.Buffer
	cancel func()
}

func (i *firstWarning) Write(b []byte) (int, error) {
	i.cancel()
	return i.Buffer.Write(b)
}

// TestEmptyTargets gives each command each of its flags without a value. A new command or flag must
// warn of that, or be listed here.
func TestEmptyTargets(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	leavesMessages := oneOf(`
		.*(list|show|status|explain|declare|create|plan|verify|export|diff|restart|resume|environment|peek|offset|leader|leadership)
		(auth|bindings|certs|config|connections|limits|losses|perf|permissions|upgrade|users):.*
		backup:forget definitions:(check|schema) delayed:count messages:history policies:effective queues:(books|groups|members|pause|publish) streams:(lag|offsets|tail)
		migrate:trial:stop undo:default vhosts:set nodes:(adjust|recorders|start|stop)
		audit completion doctor events health help logs options support timeline top trace
		(list|check|await|is|has|close|log|restart|trace|enable|disable|activate|deactivate|export|hash|update)_.*
		.*_(user|password|permissions|globally|limits?|tags|app|cache|global_parameter|stats|metrics|breakdown|check)
		.*listeners .*versions? add_(vhost|super_stream) set_(cluster_name|log_level|vm_.*)
		alarms consume_event_stream eval ping report revive shutdown stop wait`)
	// These choose no queue, node or cluster, or have no default.
	noTarget := oneOf(`output formatter columns user .*file(name)? tls-.* .*-ca erlang-cookie advertise cluster-id
		body header rate behaviour quorum type ack-mode before pattern definition set argument remove`)

	n := newNode(t, "empty")
	config := "--config=" + filepath.Join(t.TempDir(), "contexts.yaml")
	n.must(t, "config", "set", "default", config) // so that every default leads to this node
	warns := func(name string, args ...string) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		errs := firstWarning{cancel: cancel}
		run(ctx, slices.Concat(strings.Fields("brokerctl "+name), []string{config}, args), strings.NewReader(""), io.Discard, &errs)
		if !strings.Contains(errs.String(), "is empty") {
			t.Errorf("%s %q: %q", name, args, &errs)
		}
	}
	eachCommand(func(name string, cmd *cobra.Command) {
		if leavesMessages(name) {
			return
		}
		if cmd.ValidateArgs([]string{""}) == nil {
			warns(name, "")
		}
		cmd.InheritedFlags() // adds them to Flags
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			switch {
			case !strings.HasPrefix(f.Value.Type(), "string"), noTarget(f.Name), f.Usage == "accepted and ignored":
			case f.Name == "vhost" && oneOf(`(vhosts|nodes):.* cluster:(join|leave|remove)`)(name): // they ignore it
			case f.Name == "vhost" && name == "queues get": // the node refuses it
			case f.Name == "config":
				warns(name, "--config=", "--data-dir", n.dir)
			default:
				warns(name, "--"+f.Name+"=")
			}
		})
	})
}

func TestEmptyTargetsOfReleasedScripts(t *testing.T) {
	t.Parallel()
	n := newNode(t, "released")
	n.csv(t, "undo default 1D")
	n.csv(t, "queues declare q")
	n.csv(t, "queues publish q purged")
	for _, line := range []string{"queues purge q --context=", "undo restore q --to=", "queues redrive q --exchange=", "rabbitmqctl purge_queue q --node="} {
		if r := n.script(t, line); r.code != 0 || !strings.Contains(r.errs, "is empty") {
			t.Errorf("%s: got %+v, want exit code 0 and a warning", line, r)
		}
	}
	n.csv(t, "queues purge q --yes --address=") // --data-dir says where
	n.csv(t, "queues publish q back")
	n.prints(t, "queues redrive q --exchange amq.default", "sent,skipped,total,reason,dry_run 1,0,1,,false")
}

// TestNoSettingEndsSilently runs each command that sets something twice, the second time with less.
// It must keep the rest, or name it.
func TestNoSettingEndsSilently(t *testing.T) {
	testwait.Long(t)
	t.Parallel()
	n := newNode(t, "omitted")
	n.csv(t, "users create app --no-password")
	const (
		policy   = `p ^none$ {"max-length":1[,"message-ttl":5]}[ --priority 3 --apply-to queues]`
		ofPolicy = "message-ttl=5, --priority=3, --apply-to=queues"
		upstream = `u {"uri":"amqp://"[,"max-hops":2]}`
	)
	// The second run lacks what is in brackets. With shown, that command must still print want.
	type trial struct{ args, want, shown string }
	trials := map[string]trial{
		"policies set":          {policy, ofPolicy, ""},
		"set_policy":            {policy, ofPolicy, ""},
		"set_operator_policy":   {policy, ofPolicy, ""},
		"federation set":        {upstream, "max-hops", ""},
		"parameters set":        {"federation-upstream " + upstream, "max-hops", ""},
		"set_parameter":         {"federation-upstream " + upstream, "max-hops", ""},
		"shovels set":           {`s {"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://","dest-queue":"b"[,"reconnect-delay":9]}`, "reconnect-delay", ""},
		"set_global_parameter":  {`cluster_tags {"a":"1"[,"region":"eu"]}`, "region", ""},
		"set_vhost_limits":      {`{"max-queues":100[,"max-connections":77]}`, "max-connections", ""},
		"permissions set":       {"app --read ^r[ --write ^w]", "--write='^w'", ""},
		"permissions topic set": {"app --exchange amq.topic --read ^r[ --write ^w]", "--write='^w'", ""},
		"users set-tags":        {"app management[ monitoring]", "the tag monitoring", ""},
		"set_user_tags":         {"app management[ monitoring]", "the tag monitoring", ""},
		"limits set":            {"user app max-channels=100[ max-connections=71]", "71", "limits list user app"},
		"set_user_limits":       {`app {"max-channels":100[,"max-connections":72]}`, "72", "limits list user app"},
		"vhosts set":            {"/ --tags a[ --description first]", "first", "vhosts show /"},
		"update_vhost_metadata": {"/ --tags a[ --description second]", "second", "vhosts show /"},
	}
	// These take one setting, or need all of them. TestContexts covers config set.
	whole := oneOf(`config:set users:set-password set_(topic_)?permissions.* set_(cluster_name|log_level|vhost_tags|disk_.*|vm_.*)`)
	sets, optional := oneOf(`.*:set(-.*)? (set|update)_.*`), regexp.MustCompile(`\[(.*?)\]`)
	eachCommand(func(name string, _ *cobra.Command) {
		c, known := trials[name]
		if !known {
			if sets(name) && !whole(name) {
				t.Errorf("%s has no trial", name)
			}
			return
		}
		n.must(t, strings.Fields(name+" "+optional.ReplaceAllString(c.args, "$1"))...)
		less := name + " " + optional.ReplaceAllString(c.args, "")
		r := n.script(t, less)
		told := r.errs
		if c.shown != "" {
			told = n.csv(t, c.shown)
		}
		if r.code != 0 || !strings.Contains(told, c.want) {
			t.Errorf("%s: exit code %d and %q, want %q", less, r.code, told, c.want)
		}
		if r = n.script(t, less); strings.Contains(r.errs, "no longer") {
			t.Errorf("%s ends nothing the second time, but says %s", less, r.errs)
		}
	})
	for _, line := range []string{"definitions import -", "definitions apply - --yes", "import_definitions"} {
		n.csv(t, "policies set p ^none$ --set max-length=1 --set message-ttl=5")
		const file = `{"policies": [{"vhost": "/", "name": "p", "pattern": "^none$", "definition": {"max-length": 1}}]}`
		if r := runWith(file, n.here(strings.Fields(line))...); !strings.Contains(r.out+r.errs, "message-ttl") {
			t.Errorf("%s does not name the key that it ends: %+v", line, r)
		}
	}
}
