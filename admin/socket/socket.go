// Package socket listens on and dials the Unix socket in a node's data directory. Package admin
// serves the admin API there, and brokerctl uses it unless it is given a TCP address.
//
// A process that can open the socket has all rights without a login, so only the user who runs the
// node may open it (mode 0600). The system limits socket addresses to about 100 bytes; on Linux,
// longer paths work too.
package socket

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
)

// Name is the file name of the socket in the data directory.
const Name = "admin.sock"

// Path returns the path of the socket of the node with the given data directory.
func Path(dataDir string) string { return filepath.Join(dataDir, Name) }

// Listen opens the socket in a data directory that this process owns, and replaces a stale one.
// Closing the listener removes it. The socket is created in a private directory and moved once its
// mode is set, so other users can never open it.
func Listen(dataDir string) (net.Listener, error) {
	path := Path(dataDir)
	if runtime.GOOS == "windows" { // the directory's ACL protects the socket
		_ = os.Remove(path) // Listen reports one that stays
		return net.Listen("unix", path)
	}
	private, err := os.MkdirTemp(dataDir, ".admin-*") // mode 0700
	if err != nil {
		return nil, fmt.Errorf("admin socket %s: %w", path, err)
	}
	defer os.RemoveAll(private)
	var l *net.UnixListener
	err = within(private, func(dir string) (err error) {
		l, err = net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(dir, Name), Net: "unix"})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("admin socket %s: %w", path, err)
	}
	l.SetUnlinkOnClose(false) // the socket is about to be renamed
	made := filepath.Join(private, Name)
	if err = os.Chmod(made, 0o600); err == nil {
		err = os.Rename(made, path)
	}
	if err != nil {
		_ = l.Close()
		return nil, fmt.Errorf("admin socket %s: %w", path, err)
	}
	return &listener{UnixListener: l, path: path}, nil
}

// listener removes the socket when it is closed.
type listener struct {
	*net.UnixListener
	path string
}

func (l *listener) Close() error {
	err := l.UnixListener.Close()
	if err == nil {
		_ = os.Remove(l.path)
	}
	return err
}

// Dial connects to the socket at path.
func Dial(ctx context.Context, path string) (net.Conn, error) {
	var nc net.Conn
	err := within(filepath.Dir(path), func(dir string) (err error) {
		nc, err = new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, filepath.Base(path)))
		return err
	})
	return nc, err
}

var unreached = regexp.MustCompile(`(?i)^(last connection error|connection error|closing transport|error reading from server|transport|name resolver error|(read|write) (tcp|unix))`)

// Unreached reports whether gRPC made the message of a status because it had no connection, or lost
// it. A node's own message, which may quote such a one about another node, begins differently.
func Unreached(message string) bool { return unreached.MatchString(message) }
