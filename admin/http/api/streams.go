package api

import (
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/brokerd/brokerd/admin/paging"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func listStreams(c *call) (any, error) {
	return answerList(c, list[*adminv1.Queue]{
		all: func() ([]*adminv1.Queue, error) {
			return paging.All(c.ctx(), adminv1.NewQueueServiceClient(c.admin).ListQueues,
				&adminv1.ListQueuesRequest{Vhost: c.params["vhost"], StreamsOnly: true}, (*adminv1.ListQueuesResponse).GetQueues)
		},
		name: (*adminv1.Queue).GetName,
		show: func(q *adminv1.Queue, only *columns) *object {
			o := newObject(only, 32)
			c.showDeclared(o, q)
			showStream(o, q)
			return o
		},
	})
}

// showStream adds the stats of a stream, unless it is down.
func showStream(o *object, q *adminv1.Queue) {
	s := q.GetStream()
	if s == nil {
		return
	}
	o.add("messages", s.GetNextOffset()-s.GetFirstOffset()-s.GetSkippedOffsets())
	o.add("first_offset", s.GetFirstOffset())
	o.add("next_offset", s.GetNextOffset())
	o.add("first_time", unixMilliOrNull(s.GetFirstTime()))
	o.add("last_time", unixMilliOrNull(s.GetLastTime()))
	o.add("bytes", s.GetBytes())
	o.add("max_age", orNull(s.GetMaxAge()))
	o.add("max_bytes", s.GetMaxBytes())
	o.add("lag", s.GetLag())
	o.add("consumers", q.GetConsumers())
	o.add("publish_rate", q.GetRates().GetPublished())
}

func unixMilliOrNull(t *timestamppb.Timestamp) any {
	if t == nil {
		return nil
	}
	return t.AsTime().UnixMilli()
}

// showStreamDetails is showStream with the stored offsets, readers and publisher sequences.
func showStreamDetails(q *adminv1.Queue) *object {
	offsets, readers, sequences := []*object{}, []*object{}, []*object{}
	for _, s := range q.GetStream().GetOffsets() {
		offsets = append(offsets, obj("name", s.GetName(), "offset", s.GetOffset(), "lag", s.GetLag(), "missed", s.GetMissed(),
			"stored", unixMilliOrNull(s.GetStored())))
	}
	for _, r := range q.GetStream().GetReaders() {
		readers = append(readers, obj("tag", r.GetTag(), "group", orNull(r.GetGroup()), "next_offset", r.GetNextOffset(), "lag", r.GetLag()))
	}
	for _, p := range q.GetStream().GetSequences() {
		sequences = append(sequences, obj("name", p.GetName(), "sequence", p.GetSequence()))
	}
	o := obj("offsets", offsets, "readers", readers, "sequences", sequences)
	showStream(o, q)
	return o
}

// position returns a position in a stream, which may be a number or text.
func (f *fields) position(name string) string {
	if s, ok := f.values[name].(string); ok {
		return s
	}
	return string(f.raw(name))
}

func trimStream(c *call) (any, error) {
	f := c.fields("before")
	in := &adminv1.TrimStreamRequest{Vhost: c.params["vhost"], Name: c.params["name"], Before: f.position("before"), DryRun: f.flag("dry_run")}
	if f.err != nil {
		return nil, f.err
	}
	r, err := adminv1.NewStreamServiceClient(c.admin).TrimStream(c.ctx(), in)
	return obj("messages", r.GetMessages(), "first_offset", r.GetFirstOffset()), err
}

func resetOffset(c *call) (any, error) {
	f := c.fields("to")
	if f.err != nil {
		return nil, f.err
	}
	r, err := adminv1.NewStreamServiceClient(c.admin).ResetOffset(c.ctx(),
		&adminv1.ResetOffsetRequest{Vhost: c.params["vhost"], Name: c.params["name"], Consumer: c.params["consumer"], To: f.position("to")})
	return obj("next_offset", r.GetNextOffset()), err
}

func deleteOffset(c *call) (any, error) {
	_, err := adminv1.NewStreamServiceClient(c.admin).DeleteOffset(c.ctx(),
		&adminv1.DeleteOffsetRequest{Vhost: c.params["vhost"], Name: c.params["name"], Consumer: c.params["consumer"]})
	return nil, err
}

func listSuperStreams(c *call) (any, error) {
	r, err := adminv1.NewStreamServiceClient(c.admin).ListSuperStreams(c.ctx(), &adminv1.ListSuperStreamsRequest{})
	list := []*object{}
	for _, s := range r.GetSuperStreams() {
		partitions := []*object{}
		for _, p := range s.GetPartitions() {
			partitions = append(partitions, obj("stream", p.GetStream(), "binding_key", p.GetBindingKey()))
		}
		list = append(list, obj("vhost", s.GetVhost(), "name", s.GetName(), "partitions", partitions))
	}
	return list, err
}
