package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/cluster/records/audit"
	"github.com/brokerd/brokerd/cluster/records/history"
	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

const smallRecords = 2 << 20

func withSmallRecords(t *testing.T, nodes int, test func(*three, *testing.T)) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		test(&three{testcluster.Start(t, nodes, func(c *config.Config) {
			c.Recording.AuditBytes, c.Recording.HistoryBytes = smallRecords, smallRecords
		}), t}, t)
	})
}

// addAnn adds a management user with the password of guest, and returns a channel of hers.
func (c *three) addAnn(pattern string) *amqp.Channel {
	guest := c.node(0).Broker().State().User("guest")
	c.commit(meta.PutUser{User: meta.User{Name: "ann", PasswordHash: guest.PasswordHash, HashAlgorithm: guest.HashAlgorithm, Tags: []string{"management"}}})
	c.commit(meta.SetPermission{Permission: meta.Permission{User: "ann", VHost: "/", Configure: pattern, Write: pattern, Read: pattern}})
	conn := orPanic(c.DialAMQP("amqp://ann:guest@" + c.addr(0)))
	c.t.Cleanup(func() { _ = conn.Close() })
	return orPanic(conn.Channel())
}

// wantAudit ignores the order, because most steps take no fake time.
func (c *three) wantAudit(q *adminv1.GetAuditRequest, want ...string) *adminv1.GetAuditResponse {
	c.t.Helper()
	r := orPanic(c.Nodes[0].Admin().GetAudit(c.t.Context(), q))
	var got []string
	for _, e := range r.GetEntries() {
		got = append(got, fmt.Sprint(e.Action, " ", e.Object, " by ", e.User))
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		c.t.Errorf("%v:\n got %q\nwant %q", q, got, want)
	}
	return r
}

// The floods come through the node that does not lead the records.
func TestLargestTenantLosesRecordsFirst(t *testing.T) {
	testwait.Long(t)
	withSmallRecords(t, 2, func(c *three, t *testing.T) {
		c.keepHistory("q", "1h")
		c.useVHost(1, time.Second)
		b := c.node(1).Broker()
		b.Records().Audit().Add(audit.Entry{Kind: audit.Change, Action: "Grant", Object: "first", User: "ann"})
		long := strings.Repeat("x", 1000)
		for _, name := range []string{"ann", "pat"} {
			c.commit(meta.PutVHost{VHost: meta.VHost{Name: name}})
			c.commit(meta.PutPolicy{Policy: meta.Policy{VHost: name, Name: "h", Definition: []byte(`{"history":"1h"}`)}})
			for range 1500 {
				b.Records().Audit().Add(audit.Entry{Kind: audit.Change, User: name, Detail: long, Idle: name == "ann"})
				b.Records().History().Published(history.Client{}, b.State().VHostIdentity(name), "x", history.Message{ID: []byte(long)}, nil, false)
			}
			time.Sleep(5 * time.Second)
		}
		for _, w := range append(b.Records().History().Writers[:1:1], b.Records().Audit().Writers[slices.Index(audit.Kinds, audit.Change)]) {
			stored := 0
			gaps := orPanic(w.Scan(t.Context(), "", time.Time{}, func(_ string, entries []byte) { stored += len(entries) }))
			if stored < smallRecords*8/10 || stored > smallRecords*11/10 || !strings.Contains(fmt.Sprint(gaps), "size limit") {
				t.Errorf("%d bytes are stored, with the gaps %v; want about %d, and a gap", stored, gaps, smallRecords)
			}
		}
		c.wantAudit(&adminv1.GetAuditRequest{Object: "first"}, "Grant first by ann")
		if r := c.story(1, "1"); len(r.GetEvents()) != 3 || len(r.GetGaps()) > 0 {
			t.Errorf("the modest vhost has %v, want 3 events and no gap", r)
		}

		c.commit(meta.DeleteVHost{Name: "pat"})
		time.Sleep(time.Minute)
		if c.useVHost(1, time.Second); c.shares("history") != 2 {
			t.Errorf("two vhosts have %d shares", c.shares("history"))
		}
	})
}

func (c *three) shares(prefix string) (n int) {
	for q := range c.node(0).Broker().State().RecordStreams() {
		if strings.HasPrefix(q.Name, prefix) {
			n++
		}
	}
	return n
}

func TestSharesAreBounded(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		const users = 300
		for i := range users {
			c.node(0).Broker().Records().Audit().Add(audit.Entry{Kind: audit.Session, User: fmt.Sprint(i)})
		}
		r := orPanic(c.Nodes[0].Admin().GetAudit(t.Context(), &adminv1.GetAuditRequest{Limit: 1000}))
		if len(r.GetEntries()) != users || c.shares("audit") > 160 {
			t.Errorf("%d entries of %d users are in %d streams", len(r.GetEntries()), users, c.shares("audit"))
		}
	})
}

func TestAuditKeepsTheFirstMinute(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		orPanic(c.channel(t, 0).QueueDeclare("stopped", true, false, false, false, nil))
		c.stop(0)
		c.start(0)
		orPanic(c.channel(t, 0).QueueDeclare("killed", true, false, false, false, nil))
		if time.Sleep(2 * time.Second); c.shares("") > 0 {
			t.Fatal("the entries are stored already")
		}
		for range 2 {
			c.Nodes[0].Kill()
			c.start(0)
			c.wantAudit(&adminv1.GetAuditRequest{}, "DeclareQueue killed by guest", "DeclareQueue stopped by guest")
		}
	})
}

func TestAuditCoversEveryWayIn(t *testing.T) {
	withSmallRecords(t, 1, func(c *three, t *testing.T) {
		admin, b := c.Nodes[0].Admin(), c.node(0).Broker()
		empty := orPanic(admin.ExportDefinitions(t.Context(), &adminv1.ExportDefinitionsRequest{})).GetDefinitions()
		orPanic(admin.ImportDefinitions(t.Context(), &adminv1.ImportDefinitionsRequest{Definitions: []byte(`{
			"users": [{"name": "new", "password_hash": "", "tags": ["administrator"]}], "vhosts": [{"name": "new"}],
			"permissions": [{"user": "new", "vhost": "/", "configure": "", "write": "", "read": ""}],
			"policies": [{"name": "new", "vhost": "/", "pattern": "x", "definition": {"max-length": 1}}],
			"queues": [{"name": "new", "vhost": "/", "durable": true}, {"name": "new", "vhost": "new", "durable": true}],
			"exchanges": [{"name": "new", "vhost": "/", "type": "direct", "durable": true}]}`)}))
		orPanic(admin.PurgeQueue(t.Context(), &adminv1.PurgeQueueRequest{Vhost: "/", Name: "new"}))
		orPanic(admin.ApplyDefinitions(t.Context(), &adminv1.ApplyDefinitionsRequest{Definitions: empty, Prune: true}))
		var want []string
		for action := range strings.FieldsSeq(`DeclareExchange DeclareQueue DeclareQueue DeleteExchange DeletePolicy DeleteQueue DeleteQueue DeleteUser
			DeleteVHost PurgeQueue PutPolicy PutUser PutVHost SetPermission`) {
			want = append(want, action+" new by local administrator")
		}
		c.wantAudit(&adminv1.GetAuditRequest{Object: "new"}, want...)

		request(t, c.node(0), "PUT", "/api/vhosts/one", "{}", "guest", "guest")
		c.wantAudit(&adminv1.GetAuditRequest{Vhost: "one"}, "PutVHost one by guest")

		_, _ = c.addAnn("^$").QueuePurge("payroll", false)
		get(t, c.node(0), "/api/users", "ann", "guest")
		_, _ = b.Authenticate("shovel", "guessed", false)
		c.wantAudit(&adminv1.GetAuditRequest{Kind: "refusal"}, "Access /api/users by ann", "Access payroll by ann", "Login  by shovel")
	})
}

func TestHistoryShowsOnlyWhatOneMayRead(t *testing.T) {
	withSmallRecords(t, 2, func(c *three, t *testing.T) {
		c.keepHistory("", "1h")
		ann, ch, b := c.addAnn("^(mine|amq.topic)"), c.channel(t, 1), c.node(0).Broker()
		c.commit(meta.SetTopicPermission{TopicPermission: meta.TopicPermission{User: "ann", VHost: "/", Exchange: "amq.topic", Read: "^mine"}})
		orPanic(ann.QueueDeclare("mine.own", false, false, true, false, nil))
		for _, name := range []string{"mine.private", "mine.ended"} {
			orPanic(ch.QueueDeclare(name, false, false, true, false, nil))
		}
		ch.declare("mine", nil)
		ch.declare("mine.again", nil)
		for range 5001 {
			b.Records().History().Published(history.Client{}, b.State().VHostIdentity("/"), "amq.direct", history.Message{ID: []byte("/mine")}, nil, false)
		}
		time.Sleep(time.Second)
		events := map[string]int{"/mine": 2, "/mine.own": 2, "/mine.private": 0, "/mine.ended": 0, "/mine.again": 0, "amq.topic/mine": 1, "amq.topic/other": 0}
		for id := range events {
			exchange, key, _ := strings.Cut(id, "/")
			ch.must(ch.Publish(exchange, key, false, false, amqp.Publishing{MessageId: id}))
		}
		time.Sleep(time.Second)
		orPanic(ch.QueueDelete("mine.ended", false, false, false))
		orPanic(ch.QueueDelete("mine.again", false, false, false))
		ch.declare("mine.again", nil)
		for id, want := range events {
			for i := range c.Nodes {
				if code, text := get(t, c.node(i), "/api/brokerd/history/%2F?message_id="+id, "ann", "guest"); code != 200 || strings.Count(text, `"event"`) != want {
					t.Errorf("%s: got %d %.500s, want %d events", id, code, text, want)
				}
			}
			if want == 0 && len(c.story(0, id).GetEvents()) == 0 {
				t.Errorf("%s is hidden from an administrator", id)
			}
		}
	})
}

func TestMoveObeysQuotaThroughAnyNode(t *testing.T) {
	withSmallRecords(t, 2, func(c *three, t *testing.T) {
		ch := c.channel(t, 0)
		ch.declare("q", nil)
		ch.send("", "q", nil, "a")
		testmust.Succeed(t, c.node(0).Broker().Admin().SetUserLimits(t.Context(), "guest", cluster.Limits{"max-publish-rate": 0}))
		ref := orPanic(c.Nodes[0].Admin().PeekMessages(t.Context(), &adminv1.PeekMessagesRequest{Vhost: "/", Name: "q"})).GetMessages()[0].GetRef()
		for i := range c.Nodes {
			if code, text := request(t, c.node(i), "POST", "/api/brokerd/queues/%2F/q/messages/"+ref+"/move", `{"queue":"q"}`, "guest", "guest"); !strings.Contains(text, "max-publish-rate (0) of user 'guest'") {
				t.Errorf("through node %d: %d %s", i, code, text)
			}
		}
	})
}
