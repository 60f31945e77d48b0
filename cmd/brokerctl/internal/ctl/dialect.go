package ctl

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"

	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// A dialect says which release the scripts of a cluster were written for. It decides the few command
// lines to which 0.4.0 and 0.5.0 give different results; see upgrade.CommandLines. Finding it out may
// cost a request, so only those command lines ask.
type dialect uint8

const (
	dialectUnknown dialect = iota
	dialectCurrent
	dialectPending // the cluster has come from 0.4.0 or earlier, and has not finished that upgrade
	dialectOldNode // the node itself runs such a release
)

// dialectOf converts a node's command_lines_adopted, which is nil before 0.6.0.
func dialectOf(adopted *bool) dialect {
	switch {
	case adopted == nil:
		return dialectUnknown
	case !*adopted:
		return dialectPending
	}
	return dialectCurrent
}

// Like04 reports whether the command line must have the result that it had in 0.4.0.
func (c *Call) Like04() (bool, error) {
	err := c.learnDialect()
	return c.dialect == dialectPending || c.dialect == dialectOldNode, err
}

// learnDialect sets c.dialect. It makes only requests that every user may make.
func (c *Call) learnDialect() error {
	if c.dialect != dialectUnknown {
		return nil
	}
	me, err := c.Users().GetCurrentUser(c.Ctx, &adminv1.GetCurrentUserRequest{})
	if err != nil {
		return err
	}
	c.dialect = dialectOf(me.CommandLinesAdopted)
	if c.dialect != dialectUnknown {
		return nil
	}
	// An older node gets the dialect of its own brokerctl. 0.5.0 is the first that plans upgrades.
	ctx, cancel := context.WithTimeout(c.Ctx, cmp.Or(time.Duration(c.Timeout), defaultTimeout))
	defer cancel()
	old, err := lacksMethod(ctx, c.conn, adminv1.UpgradeService_PlanUpgrade_FullMethodName)
	if old {
		c.dialect = dialectOldNode
	} else if err == nil {
		c.dialect = dialectCurrent
	}
	return err
}

// lacksMethod reports whether the node's release is too old for a method. A call would not tell,
// because a node refuses an unknown method like a forbidden one.
func lacksMethod(ctx context.Context, conn grpc.ClientConnInterface, method string) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := reflectionv1.NewServerReflectionClient(conn).ServerReflectionInfo(ctx)
	if err != nil {
		return false, err
	}
	symbol := strings.ReplaceAll(strings.TrimPrefix(method, "/"), "/", ".")
	err = stream.Send(&reflectionv1.ServerReflectionRequest{
		MessageRequest: &reflectionv1.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: symbol}})
	if err != nil && !errors.Is(err, io.EOF) { // after EOF, Recv has the reason
		return false, err
	}
	r, err := stream.Recv()
	return codes.Code(r.GetErrorResponse().GetErrorCode()) == codes.NotFound, err
}
