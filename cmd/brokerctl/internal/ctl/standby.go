package ctl

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/internal/shell"
	"github.com/brokerd/brokerd/internal/tasks"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var StandbyCommand = noun("standby", "", "Keep a copy of a cluster at another site, and switch to it",
	standbyFollow, standbyStatus, standbySwitchover, standbyPromote, standbyRescue, standbyHandBack, standbyDetach)

// lagPause is how often status --wait asks.
const lagPause = 250 * time.Millisecond

func (c *Call) standbys() adminv1.StandbyServiceClient {
	return adminv1.NewStandbyServiceClient(c.conn)
}

func (c *Call) pair() (*adminv1.Standby, error) {
	r, err := c.standbys().GetStandby(c.Ctx, &adminv1.GetStandbyRequest{})
	return r.GetStandby(), err
}

func roleOf(s *adminv1.Standby) string {
	if s.GetRole() == 0 {
		return "none"
	}
	return Enum(s.GetRole().String(), "STANDBY_ROLE_")
}

// WithRole adds the cluster's role to a status, if it has one.
func WithRole(o output.Object, role adminv1.StandbyRole) output.Object {
	if role != 0 {
		return append(o, output.Member{Name: "cluster_role", Value: Enum(role.String(), "STANDBY_ROLE_")})
	}
	return o
}

var laggingColumns = output.Columns[*adminv1.LaggingQueue]{
	{Name: "vhost", Get: func(q *adminv1.LaggingQueue) any { return q.GetVhost() }},
	{Name: "name", Get: func(q *adminv1.LaggingQueue) any { return q.GetName() }},
	{Name: "reason", Get: func(q *adminv1.LaggingQueue) any { return q.GetReason() }},
}

var keptCopyColumns = output.Columns[*adminv1.KeptCopy]{
	{Name: "vhost", Get: func(q *adminv1.KeptCopy) any { return q.GetVhost() }},
	{Name: "name", Get: func(q *adminv1.KeptCopy) any { return q.GetName() }},
	{Name: "messages", Get: func(q *adminv1.KeptCopy) any { return q.GetMessages() }},
	{Name: "reason", Get: func(q *adminv1.KeptCopy) any { return q.GetReason() }},
}

func pairObject(s *adminv1.Standby, more ...output.Member) output.Object {
	o := append(output.Object{
		{Name: "role", Value: roleOf(s)},
		{Name: "generation", Value: s.GetGeneration()},
		{Name: "partner", Value: s.GetPartner()},
		{Name: "partner_role", Value: Enum(s.GetPartnerRole().String(), "STANDBY_ROLE_")},
		{Name: "complete_until", Value: moment(s.GetCompleteUntil())},
		{Name: "lag_seconds", Value: Rounded(s.GetLag().AsDuration().Seconds())},
		{Name: "error", Value: s.GetError()},
		{Name: "rescue_pending", Value: s.GetRescuePending()},
		{Name: "missing_since", Value: moment(s.GetMissingSince())},
		{Name: "lagging_count", Value: s.GetLaggingCount()},
		{Name: "lagging", Value: laggingColumns.Objects(s.GetLagging())},
		{Name: "primary_went_back", Value: s.GetPrimaryWentBack()},
		{Name: "kept_count", Value: s.GetKeptCount()},
		{Name: "kept_messages", Value: s.GetKeptMessages()},
		{Name: "kept", Value: keptCopyColumns.Objects(s.GetKept())},
	}, more...)
	return append(o, output.Member{Name: "remedy", Value: s.GetRemedy()})
}

// report is done for several lines.
func (c *Call) report(o output.Object, lines ...string) error {
	if c.Format != output.Table {
		return WriteProblem(output.Item(c.Out, c.Format, o))
	}
	for i := range lines {
		lines[i] = output.Clean(lines[i])
	}
	return c.Println(strings.Join(lines, "\n"))
}

// reportChecked is report for what a command has done even if its check fails.
func (c *Call) reportChecked(result *adminv1.Check, o output.Object, lines ...string) error {
	if err := c.report(o, lines...); err != nil {
		return err
	}
	return c.checked(result)
}

func (c *Call) duration(flag string) time.Duration {
	return time.Duration(*c.Cmd.Flags().Lookup(flag).Value.(*Duration))
}

var standbyFollow = Verb{
	Use: "follow [URL]", Short: "Make this cluster the standby of another one",
	Long: "follow makes an empty cluster copy the primary at grpcs://USER@HOST[:PORT][,HOST[:PORT]...], where USER is an administrator.\n" +
		"The primary's users replace its own. Repeat it after a change of the addresses or the password. A former primary needs no URL.",
	Example: "brokerctl standby follow grpcs://standby@east1,east2,east3 --primary-ca ca.pem --primary-password-file password",
	Args:    AtMost(1, "one URL"),
	Flags: func(fs *pflag.FlagSet) {
		fs.String("primary-password-file", "", "file with that user's password (or in the URL, BROKERCTL_PRIMARY_PASSWORD or a prompt)")
		fs.String("primary-ca", "", "file with the CAs of both clusters' admin listeners, PEM (default: the setting links.tls)")
		fs.Bool("insecure", false, "allow grpc://, without TLS, to other machines")
		fs.StringSlice("advertise", nil, "this cluster's admin listeners as the primary reaches them, a,b,c (default: the nodes' addresses)")
		fs.Bool("discard", false, "give up what this standby or former primary holds, and copy everything again")
		fs.Bool("if-unpaired", false, "do nothing if this cluster already has a role")
	},
	Run: runStandbyFollow,
}

func runStandbyFollow(c *Call) (err error) {
	if c.Bool("if-unpaired") {
		if s, err := c.pair(); err != nil {
			return err
		} else if s.GetRole() != 0 {
			return c.done(pairObject(s), "nothing was changed: this cluster has the role %s", roleOf(s))
		}
	}
	request := &adminv1.FollowPrimaryRequest{Url: c.Arg(0, ""), Insecure: c.Bool("insecure"), Discard: c.Bool("discard")}
	request.OwnAddresses, _ = c.Cmd.Flags().GetStringSlice("advertise")
	if file := c.Text("primary-ca"); file != "" {
		if request.Ca, err = c.ReadFile(file, maxAuthorities); err != nil {
			return err
		} else if len(request.Ca) == 0 {
			return client.Problemf(client.ExitData, "--primary-ca: %s is empty", file)
		}
	}
	if request.Password, err = c.primaryPassword(request.Url); err != nil {
		return err
	}
	stop := c.working("contacting the primary")
	r, err := c.standbys().FollowPrimary(c.Long(), request)
	if stop(); err != nil {
		return err
	}
	c.WarnAll(r.GetWarnings())
	if err := c.checked(r.GetCheck()); err != nil {
		return err
	}
	return c.done(pairObject(r.GetStandby()), "this cluster follows %s; %s shows how far the copy is", r.GetStandby().GetPartner(),
		shell.Offer(c.ClusterID(), "standby status"))
}

// primaryPassword returns "" if the URL has the password, or no user. The node checks the URL.
func (c *Call) primaryPassword(url string) (string, error) {
	_, login, _ := strings.Cut(url[:max(strings.LastIndexByte(url, '@'), 0)], "://")
	user, _, given := strings.Cut(login, ":")
	switch file, variable := c.Text("primary-password-file"), os.Getenv("BROKERCTL_PRIMARY_PASSWORD"); {
	case file != "" && given:
		return "", Usagef("the URL and --primary-password-file both give a password; use one")
	case file != "":
		return readPasswordFile(c.Cmd, file)
	case given || user == "":
		return "", nil
	case variable != "":
		return variable, nil
	case Terminal(c.Cmd.InOrStdin()):
		return PromptSecret(c.Cmd, fmt.Sprintf("Password of %s at the primary: ", user))
	}
	return "", Usagef("there is no password for %q: set BROKERCTL_PRIMARY_PASSWORD or name a file with --primary-password-file", user)
}

var standbyStatus = Verb{
	Use: "status", Short: "Show this cluster's role, and up to which instant the standby has everything",
	Example: "brokerctl standby status\nbrokerctl standby status --max-lag 5s --wait 10m",
	Flags: func(fs *pflag.FlagSet) {
		fs.Var(new(Duration), "max-lag", "exit with 1 unless the standby has a complete copy of at most this age")
		fs.Var(new(Duration), "wait", "wait this long for --max-lag to be met")
	},
	Run: runStandbyStatus,
}

func runStandbyStatus(c *Call) error {
	switch checks := c.Changed("max-lag"); {
	case checks && c.watch != 0:
		return Usagef("--max-lag and --watch are both given; use one")
	case !checks && c.Changed("wait"):
		return Usagef("--wait needs --max-lag")
	case !checks:
		return c.showLive(func() (output.Object, error) {
			s, err := c.pair()
			return pairObject(s), err
		})
	}
	ctx, cancel := context.WithTimeout(c.Ctx, c.duration("wait"))
	defer cancel()
	for {
		s, err := c.pair()
		if err != nil {
			return err
		}
		if behind := checkLag(s, c.duration("max-lag")); behind == nil || !tasks.Sleep(ctx, lagPause) {
			return cmp.Or(c.Ctx.Err(), c.Show(pairObject(s)), behind)
		}
	}
}

func checkLag(s *adminv1.Standby, limit time.Duration) error {
	switch role, lag := s.GetRole(), s.GetLag().AsDuration(); {
	case role != adminv1.StandbyRole_STANDBY_ROLE_PRIMARY && role != adminv1.StandbyRole_STANDBY_ROLE_STANDBY:
		return client.Problemf(ExitFailure, "this cluster is neither a primary nor a standby: its role is %s", roleOf(s))
	case s.GetCompleteUntil() == nil:
		return client.Problemf(ExitFailure, "the standby has not reported a complete copy")
	case lag > limit:
		return client.Problemf(ExitFailure, "the standby is %v behind, which is more than %v", lag.Round(time.Millisecond), limit)
	}
	return nil
}

var standbySwitchover = Verb{
	Use: "switchover", Short: "Make this standby the primary, and the primary its standby, without loss",
	Long: "switchover runs on the standby. The primary disconnects its clients, the rest is copied, and the clusters swap their roles.\n" +
		"It needs a majority of the primary's nodes, and all durable queues. It names the transient queues that it leaves out.\n" +
		"If it is interrupted, run it again.",
	Example: "brokerctl standby switchover",
	Flags: func(fs *pflag.FlagSet) {
		fs.Var(new(Duration(30*time.Second)), "max-outage", "give up after this time, and let the primary serve again")
	},
	Run: func(c *Call) error {
		outage := c.duration("max-outage")
		if outage <= 0 {
			return Usagef("--max-outage must be more than 0")
		}
		stop := c.working("switching over")
		r, err := c.standbys().SwitchOver(c.Long(), &adminv1.SwitchOverRequest{Timeout: durationpb.New(outage)})
		if stop(); err != nil {
			return err
		}
		if err := c.checked(r.GetCheck()); err != nil {
			return fmt.Errorf("this cluster has the role %s, but %w", roleOf(r.GetStandby()), err)
		}
		o := pairObject(r.GetStandby(), output.Member{Name: "changed", Value: r.GetChanged()})
		if !r.GetChanged() {
			return c.done(o, "nothing was changed: this cluster is the primary. To swap the roles, run this command on the standby, %s", r.GetStandby().GetPartner())
		}
		return c.done(o, "this cluster is the primary now, and %s is its standby", r.GetStandby().GetPartner())
	},
}

var standbyPromote = Verb{
	Use: "promote", Short: "Make this standby the primary without the other cluster",
	Long:    "promote is for a primary that is lost. If that still runs, it serves its clients until the two clusters reach each other.",
	Example: "brokerctl standby promote --force",
	Flags:   func(fs *pflag.FlagSet) { fs.Bool("force", false, "accept that the latest messages may be missing") },
	Run: func(c *Call) error {
		if !c.Bool("force") {
			return Usagef("the latest messages may be missing after a promotion: give --force, or use %s if the primary runs",
				shell.Offer(c.ClusterID(), "standby switchover"))
		}
		stop := c.working("promoting")
		r, err := c.standbys().PromoteStandby(c.Long(), &adminv1.PromoteStandbyRequest{Force: true})
		if stop(); err != nil {
			return err
		}
		c.WarnAll(besides(r.GetCheck(), r.GetWarnings()))
		s, lines := r.GetStandby(), []string{"This cluster is the primary now."}
		if !r.GetChanged() {
			lines[0] = "Nothing was changed: this cluster is the primary."
		}
		if s.GetBesidePrimary() {
			lines = append(lines, "The former primary serves too. Keep its clients away from this cluster.", "Afterwards, "+s.GetRemedy())
		} else if s.GetRescuePending() {
			missing := "The copy was incomplete, so any message may be missing."
			if since := s.GetMissingSince(); since != nil {
				missing = fmt.Sprintf("Messages confirmed from %s on may be missing.", output.Text(moment(since)))
			}
			lines = append(lines, missing+" Acknowledged ones may be delivered again.",
				"1. Send the clients here, and keep them away from the former primary. It serves until it reaches this cluster.",
				fmt.Sprintf("2. When it is back, run there: %s, and then %s",
					shell.Offer(s.GetPartnerId(), "standby rescue"), shell.Offer(s.GetPartnerId(), "standby follow")),
				fmt.Sprintf("   If it is gone for good, run here: %s", shell.Offer(c.ClusterID(), "standby detach")))
		}
		// The cluster serves in any case, so the operator needs the next steps.
		return c.reportChecked(r.GetCheck(), pairObject(s, output.Member{Name: "changed", Value: r.GetChanged()}), lines...)
	},
}

var standbyRescue = Verb{
	Use: "rescue", Short: "Hand the messages that only this former primary has to its successor",
	Long: "rescue runs on a former primary that is back after a promotion. If it is interrupted, run it again.\n" +
		"On a standby that was detached and then promoted, it disconnects the clients, and hands their messages to the primary.",
	Example: "brokerctl standby rescue",
	Run: func(c *Call) error {
		stop := c.working("handing over messages")
		r, err := c.standbys().RescueMessages(c.Long(), &adminv1.RescueMessagesRequest{})
		if stop(); err != nil {
			return err
		}
		for _, q := range r.GetRepeatedQueues() {
			c.Warn("all messages of %s were handed over, because it is unknown what its copy held: expect duplicates", q)
		}
		lines := []string{fmt.Sprintf("Handed over %d messages.", r.GetMessages())}
		if len(r.GetDifferences()) > 0 {
			lines = append(lines, "These definitions differ at the new primary. Apply there what you need:")
		}
		for _, d := range r.GetDifferences() {
			lines = append(lines, "  "+d)
		}
		if r.GetCheck().GetFailureCount() == 0 { // follow erases what this cluster has
			lines = append(lines, fmt.Sprintf("To make this cluster the standby, run: %s", shell.Offer(c.ClusterID(), "standby follow")))
		}
		return c.reportChecked(r.GetCheck(),
			output.Object{{Name: "messages", Value: r.GetMessages()}, {Name: "differences", Value: r.GetDifferences()}}, lines...)
	},
}

var standbyHandBack = Verb{
	Use: "hand-back", Short: "Give the primary what it has lost, and this standby has kept",
	Long: "hand-back runs on the standby, while the primary serves. It declares what is missing there, and appends the messages.\n" +
		"If it is interrupted, run it again.",
	Example: "brokerctl standby hand-back",
	Flags: func(fs *pflag.FlagSet) {
		fs.Bool("discard", false, "give that up instead, and copy the primary as it is")
	},
	Run: runStandbyHandBack,
}

func runStandbyHandBack(c *Call) error {
	outcome := "Handed back %d messages."
	if c.Bool("discard") {
		outcome = "Gave up %d messages."
		if err := c.confirm("Erase the last copy of what the primary has lost"); err != nil {
			return err
		}
	}
	stop := c.working("comparing with the primary")
	r, err := c.standbys().HandBack(c.Long(), &adminv1.HandBackRequest{Discard: c.Bool("discard")})
	stop()
	if err != nil {
		return err
	}
	lines := []string{fmt.Sprintf(outcome, r.GetMessages())}
	for _, d := range r.GetRestored() {
		lines = append(lines, "Restored: "+d)
	}
	for _, d := range r.GetDifferences() {
		lines = append(lines, "Differs, and stays as the primary has it: "+d)
	}
	return c.reportChecked(r.GetCheck(), output.Object{{Name: "messages", Value: r.GetMessages()}, {Name: "restored", Value: r.GetRestored()},
		{Name: "differences", Value: r.GetDifferences()}}, lines...)
}

var standbyDetach = Verb{
	Use: "detach", Short: "Make this primary forget the other cluster",
	Example:  "brokerctl standby detach --yes",
	Question: "Leave the cluster at %[3]s without a standby",
	Run: func(c *Call) error {
		if _, err := c.standbys().DetachStandby(c.Ctx, &adminv1.DetachStandbyRequest{}); err != nil {
			return err
		}
		return c.done(output.Object{{Name: "detached", Value: true}}, "this cluster has no standby now")
	},
}
