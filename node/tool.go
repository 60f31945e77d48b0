package node

import (
	"context"
	"io"
	"net"

	"github.com/brokerd/brokerd/admin/socket"
)

// serveTool connects a program that has proven the cluster's credentials to the admin socket. That
// grants nothing new: with them it could join as a node.
func (n *Node) serveTool(tool net.Conn) {
	local, err := socket.Dial(context.Background(), socket.Path(n.dir.Path()))
	if err != nil {
		return // the node is starting or stopping, which the tool reports
	}
	n.log.Info("administrator connected with the cluster's credentials", "address", tool.RemoteAddr().String())
	answered := make(chan struct{})
	forward := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // either side sees a failure as the end of its connection
		_ = to.Close()
	}
	go func() {
		defer close(answered)
		forward(tool, local)
	}()
	forward(local, tool)
	<-answered
}
