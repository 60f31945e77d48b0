package main

import (
	"cmp"
	"math"

	"github.com/spf13/pflag"

	"github.com/brokerd/brokerd/admin/client/output"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

var superStreamsCommand = noun("super", "", "Super streams: exchanges that spread messages over several streams",
	superStreamsList, superStreamsCreate, superStreamsDelete)

var superStreamColumns = output.Columns[*adminv1.SuperStream]{
	{Name: "name", Get: func(s *adminv1.SuperStream) any { return s.GetName() }},
	{Name: "vhost", Get: func(s *adminv1.SuperStream) any { return s.GetVhost() }},
	{Name: "partitions", Get: ofPartitions((*adminv1.Partition).GetStream)},
	{Name: "binding_keys", Get: ofPartitions((*adminv1.Partition).GetBindingKey)},
}

func ofPartitions(get func(*adminv1.Partition) string) func(*adminv1.SuperStream) any {
	return func(s *adminv1.SuperStream) any {
		var values []string
		for _, p := range s.GetPartitions() {
			values = append(values, get(p))
		}
		return values
	}
}

var superStreamsList = verb{
	use: "list", aliases: []string{"ls"}, short: "List super streams with their partitions",
	columns: superStreamColumns.Names(), example: "brokerctl streams super list", flags: everyVHost,
	run: inVHosts(func(c *call, vhost string) error {
		return list(c, superStreamColumns, func(string) (page[*adminv1.SuperStream], error) {
			r, err := c.streams().ListSuperStreams(c.ctx, &adminv1.ListSuperStreamsRequest{Vhost: vhost})
			return page[*adminv1.SuperStream]{items: r.GetSuperStreams()}, err
		})
	}),
}

func superStreamFlags(fs *pflag.FlagSet) {
	fs.Uint64("partitions", 3, "number of streams, with the binding keys 0, 1 and so on")
	fs.String("binding-keys", "", "instead of --partitions: one stream for each of these keys (a,b,c)")
	streamFlags(fs)
}

var superStreamsCreate = verb{
	use: "create NAME", short: "Create an exchange with one stream NAME-KEY for each binding key",
	example: "brokerctl streams super create sales --binding-keys eu,us --max-age 30D",
	subject: "super stream", args: atMost(1, "one name"), flags: superStreamFlags,
	run: func(c *call) error {
		s, err := c.createSuperStream(c.name, c.text("max-age"))
		if err != nil {
			return err
		}
		return c.done(superStreamColumns.Object(s), "created super stream %q in virtual host %q with %d partitions", c.name, c.vhost, len(s.GetPartitions()))
	},
}

func (c *call) createSuperStream(name, maxAge string) (_ *adminv1.SuperStream, err error) {
	in := &adminv1.CreateSuperStreamRequest{Vhost: c.vhost, Name: name}
	switch keys := cmp.Or(c.text("binding-keys"), c.text("routing-keys")); {
	case keys == "":
		in.Partitions = uint32(min(c.number("partitions"), math.MaxUint32))
	case c.changed("partitions"):
		return nil, usagef("--partitions and --binding-keys are both given; use one")
	default:
		in.BindingKeys = splitList(keys)
	}
	if in.Arguments, err = c.streamArguments(maxAge); err != nil {
		return nil, err
	}
	r, err := c.streams().CreateSuperStream(c.long(), in)
	return r.GetSuperStream(), err
}

var superStreamsDelete = verb{
	use: "delete NAME", aliases: []string{"rm"}, short: "Delete a super stream with its partitions and their messages",
	example: "brokerctl streams super delete invoices --yes",
	subject: "super stream", args: atMost(1, "one name"),
	run: func(c *call) error {
		if err := c.confirm("Delete super stream %q in virtual host %q with its messages", c.name, c.vhost); err != nil {
			return err
		}
		if _, err := c.streams().DeleteSuperStream(c.long(), &adminv1.DeleteSuperStreamRequest{Vhost: c.vhost, Name: c.name}); err != nil {
			return err
		}
		return c.done(c.about(), "deleted super stream %q in virtual host %q", c.name, c.vhost)
	},
}
