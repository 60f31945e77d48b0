//go:build linux

package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// healTime bounds how long a cluster takes to be healthy, with faults of links going on.
const healTime = 2 * time.Minute

// awaitHealth waits until each node has a sound copy of all quorum queues and a vote, and its
// doctor finds no repair in progress. With level, no member may lag either, and nothing may be
// critical.
func awaitHealth(ctx context.Context, nodes []*node, queues []string, level bool) error {
	ctx, cancel := context.WithTimeout(ctx, healTime)
	defer cancel()
	rolledBack := slices.ContainsFunc(nodes, func(n *node) bool { return n.rolledBack.Load() })
	for _, n := range nodes {
		err := retry(ctx, func() error {
			return n.ask(func(conn *grpc.ClientConn) error { return diagnose(ctx, conn, level, rolledBack) })
		})
		if err != nil {
			return fmt.Errorf("node %d is not healthy: %w", n.index, err)
		}
	}
	for _, name := range queues {
		err := until(ctx, func() (o Outcome, err error) {
			err = nodes[0].ask(func(conn *grpc.ClientConn) error {
				o, err = copied(ctx, conn, name, len(nodes), level)
				return err
			})
			return o, err
		})
		if err != nil {
			return fmt.Errorf("queue %s has not got its copies: %w", name, err)
		}
	}
	return nil
}

func diagnose(ctx context.Context, conn *grpc.ClientConn, level, rolledBack bool) error {
	r, err := adminv1.NewDiagnosticServiceClient(conn).Diagnose(ctx, &adminv1.DiagnoseRequest{})
	for _, f := range r.GetFindings() {
		if rolledBack && strings.HasPrefix(f.GetFinding(), "the data directory is an older copy") {
			continue // true, and reported until the node restarts
		}
		if level && f.GetSeverity() == adminv1.Severity_SEVERITY_CRITICAL || f.GetCheck() == "quorum_repair" && f.GetSeverity() == adminv1.Severity_SEVERITY_WARNING {
			return fmt.Errorf("%s: %s", f.GetFinding(), f.GetEvidence())
		}
	}
	return err
}

// copied says whether each node has a copy of a queue and a vote, or need not have.
func copied(ctx context.Context, conn *grpc.ClientConn, name string, nodes int, level bool) (Outcome, error) {
	q, err := adminv1.NewQueueServiceClient(conn).GetQueue(ctx, &adminv1.GetQueueRequest{Vhost: "/", Name: name})
	if status.Code(err) == codes.NotFound { // a classic queue of a wiped node; the checker finds any other
		return OK, nil
	}
	if err != nil {
		return Fail, err
	}
	if q.GetQueue().GetType() == "classic" {
		return OK, nil
	}
	list, err := adminv1.NewMemberServiceClient(conn).ListMembers(ctx, &adminv1.ListMembersRequest{Vhost: "/", Name: name})
	if err != nil {
		return Fail, err
	}
	votes := 0
	for _, m := range list.GetMembers() {
		if m.GetVoter() && m.GetAppliedIndex() > 0 && m.GetFault() == "" && (m.GetLevel() || !level) {
			votes++
		}
	}
	if votes < nodes {
		return Fail, fmt.Errorf("%d of %d nodes have a copy and a vote", votes, nodes)
	}
	return OK, nil
}
