package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// rabbitStreams are the commands of rabbitmq-streams about streams and super streams.
func (a *app) rabbitStreams() []*cobra.Command {
	one := []string{"STREAM"}
	return []*cobra.Command{
		a.change("stream_status", "streams status", "brokerctl stream_status clicks", "Status of stream %s ...", one, runStreamStatus,
			func(fs *pflag.FlagSet) {
				fs.Bool("tracking", false, "list stored offsets and publisher sequences instead")
			}),
		a.change("list_stream_tracking", "streams offsets", "brokerctl list_stream_tracking clicks --offset",
			"Listing tracking information for stream %s ...", one, func(c *call) error {
				return list(c, trackingColumns, c.tracking("writer").where(func(t tracked) bool {
					return c.bool(t.kind) || !c.bool("offset") && !c.bool("writer")
				}))
			}, ignoredSwitches("all"), func(fs *pflag.FlagSet) {
				fs.Bool("offset", false, "only stored offsets")
				fs.Bool("writer", false, "only publisher sequences")
			}),
		a.change("reset_offset", "streams reset-offset", "brokerctl reset_offset --stream clicks --reference billing",
			"Resetting stored offset ...", nil, runResetOffset, func(fs *pflag.FlagSet) {
				fs.String("stream", "", "name of the stream")
				fs.String("reference", "", "name of the consumer")
			}),
		a.change("restart_stream", "queues transfer-leadership", "brokerctl restart_stream clicks --preferred-leader-node node1",
			"Choosing the leader of stream %s ...", one, runRestartStream,
			func(fs *pflag.FlagSet) { fs.String("preferred-leader-node", "", "member that shall lead the stream") }),
		a.change("add_super_stream", "streams super create", "brokerctl add_super_stream sales --partitions 2 --max-age P7D --max-length-bytes 20gb",
			"Adding a super stream ...", []string{"NAME"}, func(c *call) error {
				if _, err := c.createSuperStream(c.args[0], ageOfISO(c.text("max-age"))); err != nil {
					return err
				}
				return c.tell("Super stream %s has been created", c.args[0])
			}, superStreamFlags, func(fs *pflag.FlagSet) {
				fs.String("routing-keys", "", "the former name of --binding-keys")
				fs.String("stream-max-segment-size-bytes", "", "stored as an argument; the broker sizes its files itself")
			}),
		a.change("delete_super_stream", "streams super delete", "brokerctl delete_super_stream invoices",
			"Deleting a super stream ...", []string{"NAME"}, func(c *call) error {
				if _, err := c.streams().DeleteSuperStream(c.long(), &adminv1.DeleteSuperStreamRequest{Vhost: c.vhost, Name: c.args[0]}); err != nil {
					return err
				}
				return c.tell("Super stream %s has been deleted", c.args[0])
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
func (c *call) tracking(publisherKind string) fetcher[tracked] {
	return ofStream(c, c.args[0], func(q *adminv1.Queue) (rows []tracked) {
		for _, o := range offsetsIn(q) {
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
func runStreamStatus(c *call) error {
	if c.bool("tracking") {
		return list(c, renamed(trackingColumns, map[string]string{"name": "reference", "tracking_value": "value"}), c.tracking("sequence"))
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
	return list(c, withUnknown(output.Columns[*adminv1.Member]{
		{Name: "role", Get: func(m *adminv1.Member) any { return ifLeader(m, "writer", "replica") }},
		{Name: "node", Get: func(m *adminv1.Member) any { return rabbitNodeName(m.GetNode()) }},
		{Name: "epoch", Get: func(m *adminv1.Member) any { return m.GetTerm() }},
		{Name: "offset", Get: last},
		{Name: "committed_offset", Get: last},
		{Name: "first_offset", Get: func(m *adminv1.Member) any { return ifLevel(m, q.GetStream().GetFirstOffset()) }},
		{Name: "readers", Get: func(m *adminv1.Member) any { return ifLeader(m, q.GetConsumers(), uint64(0)) }},
	}, "segments"), func(string) (none page[*adminv1.Member], err error) {
		if q, err = c.getStream(c.args[0]); err != nil {
			return none, err
		}
		return c.membersOf(c.args[0])("")
	})
}

// runResetOffset sets an existing stored offset back to 0, as RabbitMQ does, or to just before the
// oldest message if that is later.
func runResetOffset(c *call) error {
	name, consumer := c.text("stream"), c.text("reference")
	if name == "" || consumer == "" {
		return usagef("%s needs --stream and --reference", c.cmd.CommandPath())
	}
	stored, err := ofStream(c, name, offsetsIn)("")
	if err != nil {
		return err
	}
	if !slices.Contains(namesOf(stored.items), consumer) {
		return client.Problemf(client.ExitData, "stream %q has no stored offset for %q", name, consumer)
	}
	if _, err := c.streams().ResetOffset(c.ctx, &adminv1.ResetOffsetRequest{Vhost: c.vhost, Name: name, Consumer: consumer, To: "1"}); err != nil {
		return err
	}
	return c.say("Done")
}

// runRestartStream moves the leader if a node is preferred, and prints the leader. Members recover
// by themselves, so there is nothing to restart.
func runRestartStream(c *call) error {
	found, err := ofStream(c, c.args[0], func(q *adminv1.Queue) []string { return []string{q.GetLeader()} })("")
	if err != nil {
		return err
	}
	leader := found.items[0]
	if preferred := c.text("preferred-leader-node"); preferred != "" {
		if leader, err = c.nodeNamed(preferred); err != nil {
			return err
		}
		if _, err := c.memberService().TransferLeadership(c.long(), &adminv1.TransferLeadershipRequest{Vhost: c.vhost, Name: c.args[0], Node: leader}); err != nil {
			return err
		}
	}
	return c.tell("%s", rabbitNodeName(leader))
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
