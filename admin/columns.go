package admin

import (
	"net"
	"slices"

	"github.com/brokerd/brokerd/admin/rates"
	"github.com/brokerd/brokerd/amqp/msgstat"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// measured is an object with message_stats.
type measured interface {
	GetMessages() *adminv1.MessageCounts
	GetRates() *adminv1.MessageRates
}

// withStatistics adds the columns of message_stats to those of a list.
func withStatistics[T measured](columns map[string]column[T]) map[string]column[T] {
	for _, s := range slices.Concat(msgstat.Publishes, msgstat.Deliveries) {
		if s.Stat != "" {
			columns["message_stats."+s.Stat] = column[T]{number: func(t T) float64 { return float64(rates.Counts(t.GetMessages()).Of(s)) }, needs: counts}
			columns["message_stats."+s.Stat+"_details.rate"] = column[T]{number: func(t T) float64 { return rates.Values(t.GetRates()).Of(s) }, needs: counts}
		}
	}
	return columns
}

// flag orders false before true.
func flag(set bool) float64 {
	if set {
		return 1
	}
	return 0
}

// idleSince returns when something last happened to a queue, in Unix milliseconds.
func idleSince(q *adminv1.Queue) float64 {
	return float64(max(q.GetIdleSince().AsTime().UnixMilli(), q.GetLastActive().AsTime().UnixMilli()))
}

func consumerCapacity(q *adminv1.Queue) float64 { return q.GetTrend().GetConsumerCapacity() }

// Columns that lists can be ordered by.
var (
	queueColumns = withStatistics(map[string]column[*adminv1.Queue]{
		"name":  {text: (*adminv1.Queue).GetName},
		"vhost": {text: (*adminv1.Queue).GetVhost},
		"type":  {text: (*adminv1.Queue).GetType},
		"node":  {text: (*adminv1.Queue).GetLeader, needs: homes},
		"messages": {number: func(q *adminv1.Queue) float64 {
			return float64(q.GetMessagesReady() + q.GetMessagesUnacknowledged() + q.GetMessagesDelayed())
		}},
		"messages_delayed":        {number: func(q *adminv1.Queue) float64 { return float64(q.GetMessagesDelayed()) }},
		"messages_ready":          {number: func(q *adminv1.Queue) float64 { return float64(q.GetMessagesReady()) }},
		"messages_unacknowledged": {number: func(q *adminv1.Queue) float64 { return float64(q.GetMessagesUnacknowledged()) }},
		"consumers":               {number: func(q *adminv1.Queue) float64 { return float64(q.GetConsumers()) }},
		"memory":                  {number: func(q *adminv1.Queue) float64 { return float64(q.GetMemoryBytes()) }},
		"state":                   {number: func(q *adminv1.Queue) float64 { return flag(q.GetState() == adminv1.QueueState_QUEUE_STATE_RUNNING) }},
		"durable":                 {number: func(q *adminv1.Queue) float64 { return flag(q.GetDurable()) }},
		"auto_delete":             {number: func(q *adminv1.Queue) float64 { return flag(q.GetAutoDelete()) }},
		"exclusive":               {number: func(q *adminv1.Queue) float64 { return flag(q.GetExclusive()) }},
		"policy":                  {text: (*adminv1.Queue).GetPolicy, needs: policies},
		"operator_policy":         {text: (*adminv1.Queue).GetOperatorPolicy, needs: policies},
		"oldest_message_ms":       {needs: trends, number: func(q *adminv1.Queue) float64 { return float64(q.GetWaits().GetOldestMs()) }},
		"wait_ms":                 {needs: trends, number: func(q *adminv1.Queue) float64 { return q.GetTrend().GetWaitMs() }},
		"idle_since":              {number: idleSince, needs: times},
		"message_bytes": {needs: contents, number: func(q *adminv1.Queue) float64 {
			return float64(q.GetMessageBytesReady() + q.GetMessageBytesUnacknowledged())
		}},
		"message_bytes_ready":          {needs: contents, number: func(q *adminv1.Queue) float64 { return float64(q.GetMessageBytesReady()) }},
		"message_bytes_unacknowledged": {needs: contents, number: func(q *adminv1.Queue) float64 { return float64(q.GetMessageBytesUnacknowledged()) }},
		"message_bytes_persistent":     {needs: contents, number: func(q *adminv1.Queue) float64 { return float64(q.GetMessageBytesPersistent()) }},
		"message_bytes_ram":            {needs: contents, number: func(q *adminv1.Queue) float64 { return float64(q.GetMessageBytesInMemory()) }},
		"messages_persistent":          {needs: contents, number: func(q *adminv1.Queue) float64 { return float64(q.GetMessagesPersistent()) }},
		"messages_ram":                 {needs: contents, number: func(q *adminv1.Queue) float64 { return float64(q.GetMessagesInMemory()) }},
		"exclusive_consumer_tag":       {text: (*adminv1.Queue).GetExclusiveConsumerTag, needs: holders},
		"single_active_consumer_tag":   {text: (*adminv1.Queue).GetSingleActiveConsumerTag, needs: holders},
		"consumer_capacity":            {number: consumerCapacity, needs: trends},
		"consumer_utilisation":         {number: consumerCapacity, needs: trends},
	})
	connectionColumns = map[string]column[*adminv1.Connection]{
		"name":                  {},
		"vhost":                 {text: (*adminv1.Connection).GetVhost},
		"user":                  {text: (*adminv1.Connection).GetUser},
		"node":                  {text: (*adminv1.Connection).GetNode},
		"channels":              {number: func(c *adminv1.Connection) float64 { return float64(c.GetChannels()) }},
		"recv_oct":              {number: func(c *adminv1.Connection) float64 { return float64(c.GetReceivedBytes()) }},
		"send_oct":              {number: func(c *adminv1.Connection) float64 { return float64(c.GetSentBytes()) }},
		"recv_oct_details.rate": {number: (*adminv1.Connection).GetReceiveRate},
		"send_oct_details.rate": {number: (*adminv1.Connection).GetSendRate},
		"connected_at":          {number: func(c *adminv1.Connection) float64 { return float64(c.GetConnected().AsTime().UnixMilli()) }},
		"state":                 {text: func(c *adminv1.Connection) string { return c.GetState().String() }},
		"ssl":                   {number: func(c *adminv1.Connection) float64 { return flag(c.GetTls()) }},
		"auth_mechanism":        {text: (*adminv1.Connection).GetMechanism},
		"user_provided_name":    {text: (*adminv1.Connection).GetClientName},
		"channel_max":           {number: func(c *adminv1.Connection) float64 { return float64(c.GetChannelMax()) }},
		"frame_max":             {number: func(c *adminv1.Connection) float64 { return float64(c.GetFrameMax()) }},
		"timeout":               {number: func(c *adminv1.Connection) float64 { return float64(c.GetHeartbeatSeconds()) }},
		"peer_host": {text: func(c *adminv1.Connection) string {
			host, _, _ := net.SplitHostPort(c.GetPeerAddress())
			return host
		}},
		"protocol": {text: ProtocolOf},
		"type":     {}, // all connections have the same
	}
	channelColumns = withStatistics(map[string]column[*adminv1.Channel]{
		"name":                    {},
		"vhost":                   {text: (*adminv1.Channel).GetVhost},
		"user":                    {text: (*adminv1.Channel).GetUser},
		"node":                    {text: (*adminv1.Channel).GetNode},
		"consumer_count":          {number: func(c *adminv1.Channel) float64 { return float64(c.GetConsumers()) }},
		"prefetch_count":          {number: func(c *adminv1.Channel) float64 { return float64(c.GetPrefetch()) }},
		"messages_unacknowledged": {number: func(c *adminv1.Channel) float64 { return float64(c.GetMessagesUnacknowledged()) }},
		"messages_unconfirmed":    {number: func(c *adminv1.Channel) float64 { return float64(c.GetMessagesUnconfirmed()) }},
		"messages_uncommitted":    {number: func(c *adminv1.Channel) float64 { return float64(c.GetMessagesUncommitted()) }},
		"number":                  {number: func(c *adminv1.Channel) float64 { return float64(c.GetNumber()) }},
		"global_prefetch_count":   {number: func(c *adminv1.Channel) float64 { return float64(c.GetGlobalPrefetch()) }},
		"confirm":                 {number: func(c *adminv1.Channel) float64 { return flag(c.GetConfirms()) }},
		"transactional":           {number: func(c *adminv1.Channel) float64 { return flag(c.GetTransactional()) }},
		"idle_since":              {number: func(c *adminv1.Channel) float64 { return float64(c.GetIdleSince().AsTime().UnixMilli()) }},
		"state":                   {}, // all channels have the same
	})
)

// These report whether a list can be ordered by a column of RabbitMQ's management API.
func OrdersQueues(by string) bool      { _, ok := queueColumns[by]; return ok }
func OrdersConnections(by string) bool { _, ok := connectionColumns[by]; return ok }
func OrdersChannels(by string) bool    { _, ok := channelColumns[by]; return ok }
