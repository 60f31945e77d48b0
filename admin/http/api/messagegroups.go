package api

import (
	"cmp"
	"strconv"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

func messageGroups(c *call) (any, error) {
	count, err := strconv.ParseUint(cmp.Or(c.query.Get("count"), "0"), 10, 32)
	if err != nil {
		return nil, bad("count: got %q, want a number", c.query.Get("count"))
	}
	r, err := adminv1.NewQueueServiceClient(c.admin).GetMessageGroups(c.ctx(),
		&adminv1.GetMessageGroupsRequest{Vhost: c.params["vhost"], Name: c.params["name"], Count: uint32(count)})
	if err != nil {
		return nil, err
	}
	return obj("group_by", r.GetGroupBy(), "max_in_flight", r.GetMaxInFlight(), "groups", r.GetGroups(),
		"examined", r.GetExamined(), "ungrouped", r.GetUngrouped(), "partial", r.GetPartial(), "index_full", r.GetIndexFull(),
		"largest", showMessageGroups(r.GetLargest()), "oldest", showMessageGroups(r.GetOldest())), nil
}

func showMessageGroups(groups []*adminv1.MessageGroup) []*object {
	list := make([]*object, len(groups))
	for i, g := range groups {
		list[i] = obj("key", g.GetKey(), "messages_ready", g.GetMessagesReady(), "messages_unacknowledged", g.GetMessagesUnacknowledged(),
			"messages_delayed", g.GetMessagesDelayed(), "age_ms", g.GetAgeMs(), "consumer_tag", g.GetConsumerTag())
	}
	return list
}
