// Package socket listens on and dials the Unix socket in a node's data directory. Package admin
// serves the admin API there, and brokerctl uses it unless it is given a TCP address.
//
// A process that can open the socket has all rights without a login, so only the user who runs the
// node may open it (mode 0600). The system limits socket addresses to about 100 bytes; on Linux,
// longer paths work too.
//
// If the directory cannot hold the socket, the node listens at a private address elsewhere. A regular
// file with the socket's name then points there, and Dial follows it.
package socket

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"sync"
)

// Name is the file name of the socket in the data directory.
const Name = "admin.sock"

// Path returns the path of the socket of the node with the given data directory.
func Path(dataDir string) string { return filepath.Join(dataDir, Name) }

// Listen opens the socket in a data directory that this process owns, and replaces a stale one.
// Closing the listener removes it. The remote address of each connection has the network "unix".
func Listen(dataDir string) (net.Listener, error) {
	path := Path(dataDir)
	if stale, err := readPointer(path); err == nil {
		stale.discard()
	}
	l, inside := listenInside(dataDir)
	if inside != nil { // systems and volumes have too many error numbers for this to choose by them
		var outside error
		if l, outside = listenOutside(dataDir); outside != nil {
			return nil, fmt.Errorf("admin socket %s: %w; its fallback: %w", path, inside, outside)
		}
	}
	return &listener{Listener: l, remove: func() { _ = os.Remove(path) }}, nil
}

// listener removes its files at the first Close. At a later one they may be those of a successor.
type listener struct {
	net.Listener
	remove func()
	once   sync.Once
}

func (l *listener) Close() error {
	defer l.once.Do(l.remove)
	return l.Listener.Close()
}

// Dial connects to the socket at path, or to its fallback.
func Dial(ctx context.Context, path string) (net.Conn, error) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		return dialOutside(ctx, path)
	}
	return dialUnix(ctx, path)
}

func dialUnix(ctx context.Context, path string) (net.Conn, error) {
	var nc net.Conn
	err := within(filepath.Dir(path), func(dir string) (err error) {
		nc, err = new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, filepath.Base(path)))
		return err
	})
	return nc, err
}

var unreached = regexp.MustCompile(`(?i)^(last connection error|connection error|closing transport|error reading from server|keepalive ping failed|transport|name resolver error|(read|write) (tcp|unix))`)

// Unreached reports whether gRPC made the message of a status because it had no connection, or lost
// it. A node's own message, which may quote such a one about another node, begins differently.
func Unreached(message string) bool { return unreached.MatchString(message) }
