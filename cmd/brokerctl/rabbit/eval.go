package rabbit

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	"github.com/brokerd/brokerd/node/config/rabbit"
)

// Parts of patterns. A space stands for any spacing.
const (
	// erlangText matches a binary that is made from a string, and captures that string.
	erlangText = `(?:list_to_binary \(|<<) "((?:[^"\\]|\\.)*)" (?:\)|>>)`
	erlangAtom = `([a-z][\w@]*)`
	ownNode    = `node \( \)`
	isBooted   = `(?:rabbit : is_(?:booted|running) \( (?:` + ownNode + `)? \)|rabbit_nodes : is_running \( ` + ownNode + ` , rabbit \))`
	ownAlarms  = `rabbit : alarms \( \)`
	listening  = `rabbit_networking : active_listeners \( \)`
)

var erlangEscapes = strings.NewReplacer(`\\`, `\`, `\"`, `"`)

// evaluator computes the value of an expression from what its pattern has captured.
type evaluator func(c *ctl.Call, captured []string) (any, error)

// expressions are those that public health checks, start hooks, operators and modules of Puppet
// evaluate. There is no interpreter: anything else is refused.
var expressions = []struct {
	pattern string
	value   evaluator
}{
	{`rabbit_nodes : reached_target_cluster_size \( \)`, reachedSize},
	{`rabbit_access_control : check_user_pass_login \( ` + erlangText + ` , ` + erlangText + ` \)`, checkLogin},
	{`application : get_env \( rabbit , plugins_dir \)`, func(*ctl.Call, []string) (any, error) { return "undefined", nil }},
	{`application : get_env \( rabbit , consumer_timeout \)`, consumerTimeout},
	{`application : set_env \( rabbit , consumer_timeout , (\d+|undefined|infinity|false) \)`, setConsumerTimeout},
	{isBooted, booted},
	{`lists : keymember \( rabbit , 1 , application : which_applications \( \) \)`, booted},
	{ownAlarms, localAlarms},
	{`(?:\[ \] =?/= ` + listening + `|length \( ` + listening + ` \) > 0)`, listens},
	{`\{ true , ` + erlangAtom + ` \} = \{ ` + isBooted + ` , ` + erlangAtom + ` \}`, labelled(booted, "true")},
	{`\{ \[ \] , ` + erlangAtom + ` \} = \{ ` + ownAlarms + ` , ` + erlangAtom + ` \}`, labelled(localAlarms, "[]")},
	{`\{ true , \[ \] \} = \{ ` + isBooted + ` , ` + ownAlarms + ` \}`, bootedWithoutAlarms},
	{ownNode, ownNodeAtom},
	{`rabbit_mnesia : is_clustered \( \)`, clustered},
	{`(?:rabbit_nodes : (?:all|list)_running \( \)|rabbit_mnesia : cluster_nodes \( running \))`, runningNodes},
	{erlangAtom, atom},
}

// step is a recognized expression.
type step struct {
	value    evaluator
	captured []string
}

// recognize splits a text into the expressions that its commas separate. It returns nil unless it
// knows all, so that nothing is done by half.
func recognize(text string) (steps []step) {
	for last := false; !last; {
		var found []string
		for _, e := range expressions {
			found = regexp.MustCompile(strings.ReplaceAll(`^ `+e.pattern+` (,|\. $)`, " ", `\s*`)).FindStringSubmatch(text)
			if found != nil {
				steps = append(steps, step{e.value, found[1 : len(found)-1]})
				break
			}
		}
		if found == nil {
			return nil
		}
		text, last = text[len(found[0]):], found[len(found)-1] != ","
	}
	return steps
}

func eval(a *ctl.App) *cobra.Command {
	var steps []step
	cmd := command(a, ctl.Verb{Use: "eval EXPRESSION", Short: "only what common health checks, start hooks and operators ask",
		Example: "brokerctl eval 'rabbit_nodes:reached_target_cluster_size().'",
		Args: func(_ *cobra.Command, args []string) error {
			steps = recognize(strings.Join(args, " "))
			if steps == nil {
				return ctl.Usagef("eval is not done here: %s", noErlang)
			}
			return nil
		},
		Run: func(c *ctl.Call) (err error) {
			var v any
			for _, s := range steps {
				if v, err = s.value(c, s.captured); err != nil {
					return err
				}
			}
			return showValue(c, v)
		}})
	cmd.Hidden = true
	return cmd
}

// atom asks the node too, because a script evaluates one to see whether it answers.
func atom(c *ctl.Call, captured []string) (any, error) {
	_, _, err := probe(c)
	return captured[0], err
}

func booted(c *ctl.Call, _ []string) (any, error) {
	_, stopped, err := probe(c)
	return !stopped, err
}

func localAlarms(c *ctl.Call, _ []string) (any, error) {
	s, err := c.NodeStatus(c.Node)
	var list []string
	for _, a := range s.GetAlarms() {
		if a.GetNode() == s.GetNode().GetName() {
			list = append(list, fmt.Sprintf("{resource_limit,%s,%s}", a.GetResource(), nodeAtom(a.GetNode())))
		}
	}
	return "[" + strings.Join(list, ",") + "]", err
}

func listens(c *ctl.Call, _ []string) (any, error) {
	s, err := c.NodeStatus(c.Node)
	return len(s.GetListeners()) > 0, err
}

// expect fails as a match does in Erlang, unless the value of an expression without captures is want.
func expect(c *ctl.Call, value evaluator, want, label string) error {
	got, err := value(c, nil)
	if err == nil && fmt.Sprint(got) != want {
		return client.Problemf(client.ExitUnavailable, "{badmatch,{%v,%s}}", got, label)
	}
	return err
}

// labelled evaluates {want, label} = {value, label}. The label shows in the error which check has failed.
func labelled(value evaluator, want string) evaluator {
	return func(c *ctl.Call, labels []string) (any, error) {
		if labels[0] != labels[1] {
			return nil, client.Problemf(client.ExitData, "badmatch: %s is not %s", labels[0], labels[1])
		}
		return fmt.Sprintf("{%s,%s}", want, labels[0]), expect(c, value, want, labels[0])
	}
}

func bootedWithoutAlarms(c *ctl.Call, _ []string) (any, error) {
	if err := expect(c, booted, "true", "is_booted"); err != nil {
		return nil, err
	}
	return "{true,[]}", expect(c, localAlarms, "[]", "alarms")
}

// nodeAtom writes the name of a node as Erlang does.
func nodeAtom(name string) string {
	name = ctl.RabbitNodeName(name)
	if regexp.MustCompile(`^` + erlangAtom + `$`).MatchString(name) {
		return name
	}
	return "'" + name + "'"
}

func ownNodeAtom(c *ctl.Call, _ []string) (any, error) {
	name, _, err := probe(c)
	return nodeAtom(name), err
}

func clustered(c *ctl.Call, _ []string) (any, error) {
	nodes, err := c.Members()
	return len(nodes) > 1, err
}

func runningNodes(c *ctl.Call, _ []string) (any, error) {
	nodes, err := c.Members()
	var names []string
	for _, n := range nodes {
		if runs(n) {
			names = append(names, nodeAtom(n.GetName()))
		}
	}
	slices.Sort(names)
	return "[" + strings.Join(names, ",") + "]", err
}

func consumerTimeout(c *ctl.Call, _ []string) (any, error) {
	text, err := setting(c, "amqp.consumer_timeout")
	timeout, _ := time.ParseDuration(text) // the node has checked it
	if timeout == 0 {
		return "{ok,undefined}", err
	}
	return fmt.Sprintf("{ok,%d}", timeout.Milliseconds()), err
}

func setConsumerTimeout(c *ctl.Call, captured []string) (any, error) {
	timeout, err := rabbit.ConsumerTimeout(captured[0])
	if err != nil {
		return nil, client.Problemf(client.ExitData, "consumer_timeout: %v", err)
	}
	return "ok", adjust(c, "amqp.consumer_timeout", timeout)
}

func reachedSize(c *ctl.Call, _ []string) (any, error) {
	text, err := setting(c, "cluster.target_size")
	if err != nil {
		return nil, err
	}
	size, _ := strconv.ParseUint(text, 10, 64) // the node has checked it
	nodes, err := c.Members()
	return running(nodes) >= size, err
}

func checkLogin(c *ctl.Call, captured []string) (any, error) {
	user := erlangEscapes.Replace(captured[0])
	valid, err := c.CheckPassword(user, erlangEscapes.Replace(captured[1]))
	if valid {
		return fmt.Sprintf("{ok,{user,<<%q>>}}", user), err
	}
	return fmt.Sprintf(`{refused,<<%q>>,"user '~ts' - invalid credentials",[<<%[1]q>>]}`, user), err
}
