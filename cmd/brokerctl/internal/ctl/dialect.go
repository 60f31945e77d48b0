package ctl

import (
	"cmp"
	"context"
	"errors"
	"io"
	"time"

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
	if c.dialect == dialectUnknown {
		c.dialect, err = c.dialectOfOlderNode()
	}
	return err
}

// dialectOfOlderNode returns the dialect of the brokerctl that came with the node. 0.5.0 is the first
// release with the UpgradeService. A call of it would not tell, because a node refuses an unknown
// method like a forbidden one, and audits that.
func (c *Call) dialectOfOlderNode() (dialect, error) {
	ctx, cancel := context.WithTimeout(c.Ctx, cmp.Or(time.Duration(c.Timeout), defaultTimeout))
	defer cancel()
	stream, err := reflectionv1.NewServerReflectionClient(c.conn).ServerReflectionInfo(ctx)
	if err != nil {
		return dialectUnknown, err
	}
	err = stream.Send(&reflectionv1.ServerReflectionRequest{MessageRequest: &reflectionv1.ServerReflectionRequest_ListServices{}})
	if err != nil && !errors.Is(err, io.EOF) { // after EOF, Recv has the reason
		return dialectUnknown, err
	}
	r, err := stream.Recv()
	if err != nil {
		return dialectUnknown, err
	}
	for _, service := range r.GetListServicesResponse().GetService() {
		if service.GetName() == adminv1.UpgradeService_ServiceDesc.ServiceName {
			return dialectCurrent, nil
		}
	}
	return dialectOldNode, nil
}
