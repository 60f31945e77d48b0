package rabbit

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	"github.com/brokerd/brokerd/cmd/brokerctl/internal/ctl"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitStreams are the commands of rabbitmq-streams about streams and super streams.
func rabbitStreams(a *ctl.App) []*cobra.Command {
	one := []string{"STREAM"}
	return []*cobra.Command{
		change(a, "stream_status", "streams status", "brokerctl stream_status clicks", "Status of stream %s ...", one, runStreamStatus,
			func(fs *pflag.FlagSet) {
				fs.Bool("tracking", false, "list stored offsets and publisher sequences instead")
			}),
		change(a, "list_stream_tracking", "streams offsets", "brokerctl list_stream_tracking clicks --offset",
			"Listing tracking information for stream %s ...", one, func(c *ctl.Call) error {
				return ctl.List(c, trackingColumns, tracking(c, "writer").Where(func(t tracked) bool {
					return c.Bool(t.kind) || !c.Bool("offset") && !c.Bool("writer")
				}))
			}, ignoredSwitches("all"), func(fs *pflag.FlagSet) {
				fs.Bool("offset", false, "only stored offsets")
				fs.Bool("writer", false, "only publisher sequences")
			}),
		change(a, "reset_offset", "streams reset-offset", "brokerctl reset_offset --stream clicks --reference billing",
			"Resetting stored offset ...", nil, runResetOffset, func(fs *pflag.FlagSet) {
				fs.String("stream", "", "name of the stream")
				fs.String("reference", "", "name of the consumer")
			}),
		change(a, "restart_stream", "queues transfer-leadership", "brokerctl restart_stream clicks --preferred-leader-node node1",
			"Choosing the leader of stream %s ...", one, runRestartStream,
			func(fs *pflag.FlagSet) { fs.String("preferred-leader-node", "", "member that shall lead the stream") }),
		change(a, "add_super_stream", "streams super create", "brokerctl add_super_stream sales --partitions 2 --max-age P7D --max-length-bytes 20gb",
			"Adding a super stream ...", []string{"NAME"}, func(c *ctl.Call) error {
				if _, err := c.CreateSuperStream(c.Args[0], ageOfISO(c.Text("max-age"))); err != nil {
					return err
				}
				return tell(c, "Super stream %s has been created", c.Args[0])
			}, ctl.SuperStreamFlags, func(fs *pflag.FlagSet) {
				fs.String("routing-keys", "", "the former name of --binding-keys")
				fs.String("stream-max-segment-size-bytes", "", "stored as an argument; the broker sizes its files itself")
			}),
		change(a, "delete_super_stream", "streams super delete", "brokerctl delete_super_stream invoices",
			"Deleting a super stream ...", []string{"NAME"}, func(c *ctl.Call) error {
				if _, err := c.Streams().DeleteSuperStream(c.Long(), &adminv1.DeleteSuperStreamRequest{Vhost: c.VHost, Name: c.Args[0]}); err != nil {
					return err
				}
				return tell(c, "Super stream %s has been deleted", c.Args[0])
			}),
	}
}

// tracked is a stored offset or a publisher's sequence.
type tracked struct {
	kind, name string
	value      any
}

var trackingColumns = output.Columns[tracked]{
	{Name: "type", Get: func(t tracked) any { return t.kind }},
	{Name: "name", Get: func(t tracked) any { return t.name }},
	{Name: "tracking_value", Get: func(t tracked) any { return t.value }},
}

// tracking fetches the rows of the stream in the first argument. RabbitMQ's commands differ in what
// they call a publisher's row.
func tracking(c *ctl.Call, publisherKind string) ctl.Fetcher[tracked] {
	return ctl.OfStream(c, c.Args[0], func(q *adminv1.Queue) (rows []tracked) {
		for _, o := range ctl.OffsetsIn(q) {
			rows = append(rows, tracked{"offset", o.GetName(), o.GetOffset()})
		}
		for _, p := range q.GetStream().GetSequences() {
			rows = append(rows, tracked{publisherKind, p.GetName(), p.GetSequence()})
		}
		return rows
	})
}

// runStreamStatus prints a row for each member. Only the leader reports offsets, so they are shown
// for the members that have caught up with it.
func runStreamStatus(c *ctl.Call) error {
	if c.Bool("tracking") {
		return ctl.List(c, renamed(trackingColumns, map[string]string{"name": "reference", "tracking_value": "value"}), tracking(c, "sequence"))
	}
	var q *adminv1.Queue
	ifLevel := func(m *adminv1.Member, offset uint64) any {
		if !m.GetLevel() || !m.GetOnline() || q.GetStream() == nil {
			return nil
		}
		return int64(offset)
	}
	ifLeader := func(m *adminv1.Member, yes, no any) any {
		if m.GetRole() == adminv1.MemberRole_MEMBER_ROLE_LEADER {
			return yes
		}
		return no
	}
	last := func(m *adminv1.Member) any { return ifLevel(m, q.GetStream().GetNextOffset()-1) }
	return ctl.List(c, withUnknown(output.Columns[*adminv1.Member]{
		{Name: "role", Get: func(m *adminv1.Member) any { return ifLeader(m, "writer", "replica") }},
		{Name: "node", Get: func(m *adminv1.Member) any { return ctl.RabbitNodeName(m.GetNode()) }},
		{Name: "epoch", Get: func(m *adminv1.Member) any { return m.GetTerm() }},
		{Name: "offset", Get: last},
		{Name: "committed_offset", Get: last},
		{Name: "first_offset", Get: func(m *adminv1.Member) any { return ifLevel(m, q.GetStream().GetFirstOffset()) }},
		{Name: "readers", Get: func(m *adminv1.Member) any { return ifLeader(m, q.GetConsumers(), uint64(0)) }},
	}, "segments"), func(string) (none ctl.Page[*adminv1.Member], err error) {
		if q, err = c.GetStream(c.Args[0]); err != nil {
			return none, err
		}
		return c.MembersOf(c.Args[0])("")
	})
}

// runResetOffset sets an existing stored offset back to 0, as RabbitMQ does, or to just before the
// oldest message if that is later.
func runResetOffset(c *ctl.Call) error {
	name, consumer := c.Text("stream"), c.Text("reference")
	if name == "" || consumer == "" {
		return ctl.Usagef("%s needs --stream and --reference", c.Cmd.CommandPath())
	}
	stored, err := ctl.OfStream(c, name, ctl.OffsetsIn)("")
	if err != nil {
		return err
	}
	if !slices.Contains(ctl.NamesOf(stored.Items), consumer) {
		return client.Problemf(client.ExitData, "stream %q has no stored offset for %q", name, consumer)
	}
	if _, err := c.Streams().ResetOffset(c.Ctx, &adminv1.ResetOffsetRequest{Vhost: c.VHost, Name: name, Consumer: consumer, To: "1"}); err != nil {
		return err
	}
	return say(c, "Done")
}

// runRestartStream moves the leader if a node is preferred, and prints the leader. Members recover
// by themselves, so there is nothing to restart.
func runRestartStream(c *ctl.Call) error {
	found, err := ctl.OfStream(c, c.Args[0], func(q *adminv1.Queue) []string { return []string{q.GetLeader()} })("")
	if err != nil {
		return err
	}
	leader := found.Items[0]
	if preferred := c.Text("preferred-leader-node"); preferred != "" {
		if leader, err = nodeNamed(c, preferred); err != nil {
			return err
		}
		if _, err := c.MemberService().TransferLeadership(c.Long(), &adminv1.TransferLeadershipRequest{Vhost: c.VHost, Name: c.Args[0], Node: leader}); err != nil {
			return err
		}
	}
	return tell(c, "%s", ctl.RabbitNodeName(leader))
}

// ageOfISO converts an ISO 8601 duration, such as P5DT8H, to a value of x-max-age. It returns other
// text unchanged, for the broker to judge.
func ageOfISO(s string) string {
	const day = 24 * 60 * 60
	parts := regexp.MustCompile(`^P(?:(\d{1,9})Y)?(?:(\d{1,9})M)?(?:(\d{1,9})D)?(?:T(?:(\d{1,9})H)?(?:(\d{1,9})M)?(?:(\d{1,9})S)?)?$`).FindStringSubmatch(s)
	if parts == nil {
		return s
	}
	var seconds int64
	for i, unit := range []int64{365 * day, 30 * day, day, 60 * 60, 60, 1} {
		n, _ := strconv.ParseInt(parts[i+1], 10, 64) // 0 for an absent part
		seconds += n * unit
	}
	if seconds == 0 {
		return s
	}
	return fmt.Sprintf("%ds", seconds)
}
