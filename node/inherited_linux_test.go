package node_test

import (
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/node/config"
	"github.com/brokerd/brokerd/test/kit/testcluster"
	"github.com/brokerd/brokerd/test/kit/testnet"
)

// TestRestartBesideAChildProcess restarts a node while copies of its descriptors stay open, as they
// do in a child process between its fork and its exec.
func TestRestartBesideAChildProcess(t *testing.T) {
	t.Parallel()
	n := testcluster.StartOne(t, func(c *config.Config) {
		c.Admin.Listen, c.HTTP.Listen = testnet.FreeAddress(t), testnet.FreeAddress(t)
	})
	dir, err := filepath.EvalSymlinks(n.Config.DataDir)
	noError(t, err)
	files := inherit(t, func(fd int) bool {
		path, _ := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd))
		return strings.HasPrefix(path, dir+"/")
	})
	if files == 0 {
		t.Fatalf("no file in %s is open", dir)
	}
	for _, address := range []string{n.Config.AMQP.Listen[0], n.Config.Admin.Listen, n.Config.HTTP.Listen} {
		if inherit(t, func(fd int) bool { return listensAt(fd) == address }) == 0 {
			t.Fatalf("no socket listens at %s", address)
		}
	}
	noError(t, n.Stop())
	noError(t, n.Start())
}

// inherit keeps a copy of each wanted descriptor until the test ends, and returns their number.
func inherit(t *testing.T, wanted func(fd int) bool) (copies int) {
	entries, err := os.ReadDir("/proc/self/fd")
	noError(t, err)
	for _, entry := range entries {
		fd, err := strconv.Atoi(entry.Name())
		if err != nil || !wanted(fd) {
			continue
		}
		held, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
		if err != nil {
			continue // closed meanwhile
		}
		if !wanted(held) { // the number has passed to a parallel test
			noError(t, unix.Close(held))
			continue
		}
		t.Cleanup(func() { noError(t, unix.Close(held)) })
		copies++
	}
	return copies
}

// listensAt returns the address of a listening IPv4 socket, or "".
func listensAt(fd int) string {
	listens, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_ACCEPTCONN)
	name, _ := unix.Getsockname(fd)
	address, ok := name.(*unix.SockaddrInet4)
	if listens == 0 || !ok {
		return ""
	}
	return netip.AddrPortFrom(netip.AddrFrom4(address.Addr), uint16(address.Port)).String()
}
