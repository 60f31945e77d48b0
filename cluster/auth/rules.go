package auth

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"github.com/brokerd/brokerd/internal/pcre"
)

// Any stands for all users as Rule.Group, and for all vhosts as Rule.VHost.
const Any = "*"

// Rule gives tags and permissions to the members of a group, or to one user. The rights of several
// rules add up. Patterns are as in stored permissions, and may use the variables of ExpandTopic.
type Rule struct {
	Group     string      `yaml:"group,omitempty"`
	User      string      `yaml:"user,omitempty"`
	Tags      []string    `yaml:"tags,omitempty"`
	VHost     string      `yaml:"vhost,omitempty"`
	Configure string      `yaml:"configure,omitempty"`
	Write     string      `yaml:"write,omitempty"`
	Read      string      `yaml:"read,omitempty"`
	Topics    []TopicRule `yaml:"topics,omitempty"`
}

// TopicRule limits the routing keys that its Rule allows on one topic exchange.
type TopicRule struct {
	Exchange string `yaml:"exchange"`
	Write    string `yaml:"write,omitempty"`
	Read     string `yaml:"read,omitempty"`
}

// Check returns an error if the rule is incomplete or has an invalid pattern.
func (r *Rule) Check() error {
	if (r.Group == "") == (r.User == "") {
		return errors.New("a rule needs either a group or a user")
	}
	if r.VHost == "" && (r.Configure+r.Write+r.Read != "" || len(r.Topics) > 0 || len(r.Tags) == 0) {
		return fmt.Errorf("the rule for %s needs a vhost", r.Group+r.User)
	}
	patterns := []string{r.Configure, r.Write, r.Read}
	for i, t := range r.Topics {
		if t.Exchange == "" || slices.ContainsFunc(r.Topics[:i], func(o TopicRule) bool { return o.Exchange == t.Exchange }) {
			return fmt.Errorf("each of the topics for %s needs an exchange of its own", r.Group+r.User)
		}
		patterns = append(patterns, t.Write, t.Read)
	}
	for _, p := range patterns {
		if err := pcre.Check(expand(p, "u", "v", "c")); err != nil {
			return fmt.Errorf("pattern %q: %w", p, err)
		}
	}
	return nil
}

func (r Rule) covers(vhost string) bool { return r.VHost == Any || r.VHost == vhost && vhost != "" }

func describeRules(rules []Rule) (lines []string) {
	for _, r := range rules {
		if r.VHost != "" {
			lines = append(lines, fmt.Sprintf("vhost '%s': configure '%s', write '%s', read '%s'", r.VHost, r.Configure, r.Write, r.Read))
		}
		for _, t := range r.Topics {
			lines = append(lines, fmt.Sprintf("vhost '%s', topics of '%s': write '%s', read '%s'", r.VHost, t.Exchange, t.Write, t.Read))
		}
	}
	return lines
}

// ruleGrants implements Grants for Account.Rules. No check waits for the provider.
type ruleGrants struct {
	compileHook
	remote  *Remote
	client  Credentials
	account atomic.Pointer[Account]
	due     atomic.Int64 // of the next reload, by steady
	last    atomic.Pointer[vhostRules]
}

const never = math.MaxInt64

// vhostRules are the compiled rules of an account for one vhost.
type vhostRules struct {
	account *Account
	vhost   string
	rules   []compiledRule
	topics  bool // a rule has some
}

type compiledRule struct {
	names  [3]pattern             // by Operation
	topics map[string]*[3]pattern // by exchange
}

func newRuleGrants(r *Remote, a *answer, c Credentials) *ruleGrants {
	c.Verified = true
	g := &ruleGrants{remote: r, client: c}
	g.account.Store(a.account)
	if g.due.Store(never); a.account.Reload && c.Trace == nil {
		g.due.Store(a.due())
	}
	return g
}

func (g *ruleGrants) reloadIfDue() {
	if due := g.due.Load(); due != never && steady() >= due && g.due.CompareAndSwap(due, never) {
		g.remote.tasks.Spawn(g.reload)
	}
}

func (g *ruleGrants) reload() {
	a := g.remote.login(g.client, anyAnswer)
	if a.err == nil {
		g.account.Store(a.account)
	} else if errors.Is(a.err, ErrLoginRefused) && len(g.account.Swap(new(Account)).Rules) > 0 {
		g.remote.opts.Logger.Warn("a connection has lost all rights", "backend", g.remote.Name(), "user", g.client.Name, "cause", Cause(a.err))
	}
	g.remote.warn(g.client, a.err)
	g.due.Store(a.due())
}

func (g *ruleGrants) in(vhost string) *vhostRules {
	account := g.account.Load()
	if v := g.last.Load(); v != nil && v.account == account && v.vhost == vhost {
		return v
	}
	compile := func(expr string) pattern { return newPattern(expand(expr, account.Name, vhost, g.client.ClientID)) }
	v := &vhostRules{account: account, vhost: vhost}
	for _, r := range account.Rules {
		if !r.covers(vhost) {
			continue
		}
		c := compiledRule{[...]pattern{compile(r.Configure), compile(r.Write), compile(r.Read)}, map[string]*[3]pattern{}}
		for _, t := range r.Topics {
			c.topics[t.Exchange], v.topics = &[...]pattern{Write: compile(t.Write), Read: compile(t.Read)}, true
		}
		v.rules = append(v.rules, c)
	}
	g.last.Store(v)
	g.notify()
	return v
}

// AllowsVHost implements Grants.
func (g *ruleGrants) AllowsVHost(vhost string) bool {
	g.reloadIfDue()
	return slices.ContainsFunc(g.account.Load().Rules, func(r Rule) bool { return r.covers(vhost) })
}

// Allows implements Grants.
func (g *ruleGrants) Allows(op Operation, r Resource) bool {
	g.reloadIfDue()
	return slices.ContainsFunc(g.in(r.VHost).rules, func(c compiledRule) bool { return c.names[op].match(r.Name) })
}

// AllowsSome implements Grants.
func (g *ruleGrants) AllowsSome(op Operation, vhost string) bool {
	return slices.ContainsFunc(g.account.Load().Rules, func(r Rule) bool {
		return r.covers(vhost) && [...]string{r.Configure, r.Write, r.Read}[op] != ""
	})
}

// AllowsTopic implements Grants. One rule must allow both the exchange and the key.
func (g *ruleGrants) AllowsTopic(op Operation, exchange Resource, key []byte) bool {
	v := g.in(exchange.VHost)
	return !v.topics || slices.ContainsFunc(v.rules, func(c compiledRule) bool {
		keys := c.topics[exchange.Name]
		return (keys == nil || keys[op].matchBytes(key)) && c.names[op].match(exchange.Name)
	})
}

// AllowsAllTopics implements TopicWildcard.
func (g *ruleGrants) AllowsAllTopics(op Operation, exchange Resource) bool {
	v := g.in(exchange.VHost)
	return !v.topics || slices.ContainsFunc(v.rules, func(c compiledRule) bool {
		keys := c.topics[exchange.Name]
		return (keys == nil || keys[op].everything) && c.names[op].match(exchange.Name)
	})
}

// Describe implements Describer.
func (g *ruleGrants) Describe() []string { return describeRules(g.account.Load().Rules) }
