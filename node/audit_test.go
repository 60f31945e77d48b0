package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/brokerd/brokerd/node/config"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testmust"
)

func TestFirstSearchWaitsForRecords(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := &three{testcluster.Start(t, 1), t}
		n := c.Nodes[0]
		_, err := c.channel(t, 0).QueueDeclare("invoices", true, false, false, false, nil)
		testmust.Succeed(t, err)
		n.HangDisk()
		defer n.MendDisk()
		time.AfterFunc(3*time.Second, n.MendDisk)
		r, err := n.Admin().GetAudit(t.Context(), &adminv1.GetAuditRequest{})
		if err != nil || len(r.GetEntries()) != 1 || len(r.GetGaps()) > 0 {
			t.Errorf("got %v, %v; want the declaration and no gap", r, err)
		}
	})
}

func TestAuditTrail(t *testing.T) {
	t.Parallel()
	testcluster.Run(t, func(t *testing.T) {
		c := &three{testcluster.Start(t, 1, func(c *config.Config) { c.Recording.AuditBytes = 2 << 20 }), t}
		n, ch := c.Nodes[0], c.channel(t, 0)
		did := func(_ any, err error) { t.Helper(); testmust.Succeed(t, err); time.Sleep(time.Second) }
		did(ch.QueueDeclare("invoices", true, false, false, false, nil))
		did(nil, ch.QueueBind("invoices", "k", "amq.direct", false, nil))
		did(ch.QueueDeclare("passing", false, false, true, false, nil))
		did(ch.QueueDelete("passing", false, false, false))
		if n.Broker().State().RecordGroup() != nil {
			t.Error("declarations have created the group of records at once")
		}
		ch.send("", "invoices", nil, "a", "b")
		did(ch.QueuePurge("invoices", false))
		did(ch.QueueDelete("invoices", false, false, false))
		did(n.Admin().SetPassword(t.Context(), &adminv1.SetPasswordRequest{Name: "guest", Secret: &adminv1.Secret{Secret: &adminv1.Secret_Password{Password: "s3cret"}}}))
		if _, err := c.DialAMQP(n.URL()); err == nil {
			t.Fatal("the old password works")
		}
		time.Sleep(time.Second)
		get(t, n.Node(), "/api/overview", "ann", "s3cret")
		c.stop(0)
		c.start(0)

		find := func(q *adminv1.GetAuditRequest, want ...string) *adminv1.GetAuditResponse {
			t.Helper()
			r, err := n.Admin().GetAudit(t.Context(), q)
			testmust.Succeed(t, err)
			var got []string
			for _, e := range r.GetEntries() {
				if got = append(got, fmt.Sprint(e.Action, " ", e.Object, " by ", e.User, " ", e.Protocol)); e.Address == "" || strings.Contains(e.String(), "s3cret") {
					t.Errorf("no address, or a secret: %v", e)
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("%v:\n got %q\nwant %q", q, got, want)
			}
			return r
		}
		all := []string{"DeclareQueue invoices by guest AMQP 0-9-1", "DeclareBinding invoices by guest AMQP 0-9-1", "PurgeQueue invoices by guest AMQP 0-9-1",
			"DeleteQueue invoices by guest AMQP 0-9-1", "SetPassword guest by local administrator gRPC", "Login  by guest AMQP 0-9-1", "Login  by ann HTTP"}
		entries := find(&adminv1.GetAuditRequest{}, all...).GetEntries()
		find(&adminv1.GetAuditRequest{Since: entries[2].Time, Until: entries[4].Time}, all[2:4]...)
		find(&adminv1.GetAuditRequest{User: "ann"}, all[6])
		if entries[2].Detail != "2 messages" || strings.Count(n.Log(), "client change") != 2 {
			t.Errorf("the purge is %v, or the log lacks it or the deletion", entries[2])
		}

		// A flood meets a disk that stands still, and then exceeds the size limit.
		n.HangDisk()
		for range 3000 {
			n.Broker().Records().Audit().Refused("flood", "somewhere", "MQTT", errors.New(strings.Repeat("x", 2000)))
		}
		n.MendDisk()
		time.Sleep(time.Second)
		n.Broker().Records().Audit().Refused("last", "somewhere", "MQTT", errors.New("no"))
		r := find(&adminv1.GetAuditRequest{Kind: "refusal", Limit: 1}, "Login  by last MQTT")
		if gaps := fmt.Sprint(r.Gaps); !r.Truncated || !strings.Contains(gaps, "were dropped") || !strings.Contains(gaps, "size limit") {
			t.Errorf("after a flood: %v", r)
		}
		find(&adminv1.GetAuditRequest{Object: "voice"}, all[:4]...)
	})
}
