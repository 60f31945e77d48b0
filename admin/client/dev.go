package client

import (
	"context"
	"path/filepath"

	"github.com/brokerd/brokerd/admin/socket"
)

// DevDir is where "brokerd dev" keeps the data directories of its nodes by default.
const DevDir = "./brokerd-dev"

// OrDevNode returns dataDir, unless no node answers there and one of the development cluster in devDir
// does. It connects to find that out, because a node that was killed leaves its socket behind.
func OrDevNode(dataDir, devDir string) string {
	nodes, _ := filepath.Glob(filepath.Join(devDir, "node[1-9]")) // the pattern is valid
	if len(nodes) == 0 || answers(dataDir) {
		return dataDir
	}
	for _, dir := range nodes {
		if answers(dir) {
			return dir
		}
	}
	return dataDir
}

func answers(dataDir string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), connectTimeout)
	defer cancel()
	conn, err := socket.Dial(ctx, socket.Path(dataDir))
	if err == nil {
		_ = conn.Close() // it has only shown that a node is there
	}
	return err == nil
}
