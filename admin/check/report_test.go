package check

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/brokerd/brokerd/admin/definitions"
	_ "github.com/brokerd/brokerd/test/kit/testchecks"
)

func TestFindings(t *testing.T) {
	t.Parallel()
	var r Report
	q := Queue("/", "orders")
	r.Equal(q, "the number of messages", 3, 3)
	r.AtLeast(q, "the next offset", 3, 4)
	r.Definitions(definitions.Plan{{Action: definitions.Unchanged}, {Action: definitions.Delete}})
	r.LeaveOut(Queue("/", "scratch"), 50, "it is not durable")
	if err := Err(r.Proto()); err != nil {
		t.Fatalf("a kept promise has failed: %v", err)
	}
	announced := []string{"left out: queue 'scratch' in vhost '/', with 50 messages: it is not durable"}
	if got := Announcements(r.Proto()); !slices.Equal(got, announced) {
		t.Errorf("got %q, want %q", got, announced)
	}

	r.Equal(q, "the number of messages", 3, 4)
	r.AtLeast(q, "the next offset", 3, 2)
	r.AtLeast(q, "the next offset", 3, 2)
	r.Unchecked(q, status.Error(codes.Unavailable, "its node is down"))
	r.Definitions(definitions.Plan{
		{Action: definitions.Create, Kind: definitions.Exchanges, VHost: "/", Name: "dead"},
		{Action: definitions.Update, Kind: definitions.Users, Name: "app", Changes: []definitions.FieldChange{{Field: "tags", From: "a", To: "b"}}},
	})
	want := []string{
		"exchange dead in vhost / is missing",
		"queue 'orders' in vhost '/' could not be checked: its node is down",
		"queue 'orders' in vhost '/': the next offset is 2 instead of 3",
		"queue 'orders' in vhost '/': the number of messages is 4 instead of 3",
		"user app differs (found -> promised): tags a -> b",
	}
	if got := r.Proto().Failures; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if err := Err(r.Proto()); !errors.Is(err, ErrFailed) {
		t.Errorf("got %v, want ErrFailed", err)
	}
}

func TestAnAnswerIsBoundedAndCountsAll(t *testing.T) {
	t.Parallel()
	var node, command Report
	for i := range maxListed + 5 {
		node.Failf("%v is missing", Queue("/", fmt.Sprint("not UTF-8 \xff ", i)))
	}
	command.Add(nil)
	command.Add(node.Proto())
	command.Failf("another one")
	c := command.Proto()
	if _, err := proto.Marshal(c); err != nil {
		t.Fatal(err)
	}
	if len(c.Failures) != maxListed || c.FailureCount != maxListed+6 || !strings.HasSuffix(Err(c).Error(), "6 more") {
		t.Errorf("got %d of %d failures: %v", len(c.Failures), c.FailureCount, Err(c))
	}
}
