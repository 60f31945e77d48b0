package testproc

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// caller finds the node whose process has the other end of a connection, -1 if there is none.
func caller(conn net.Conn, ends []end) int {
	inode := socketInode(conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr))
	return slices.IndexFunc(ends, func(e end) bool {
		pid := e.process.PID()
		return pid != 0 && inode != "" && HasSocket(pid, inode)
	})
}

// HasSocket reports whether a process has the socket with this number.
func HasSocket(pid int, inode string) bool {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is good
	return slices.ContainsFunc(files, func(file string) bool {
		target, err := os.Readlink(file)
		return err == nil && target == "socket:["+inode+"]"
	})
}

// Lengths of struct inet_diag_req_v2 and struct inet_diag_msg, whose last field is the inode: see
// sock_diag(7).
const diagRequestLen, diagAnswerLen = 56, 72

// socketInode returns the number of the IPv4 socket with these two ends, as /proc/PID/fd has it; ""
// if there is none. It asks the kernel for this one: /proc/net/tcp takes longer with each
// connection that the machine has had lately, and nodes that are cut off make thousands.
func socketInode(local, remote *net.TCPAddr) string {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	own := binary.NativeEndian
	m := make([]byte, unix.NLMSG_HDRLEN+diagRequestLen)
	own.PutUint32(m, uint32(len(m)))
	own.PutUint16(m[4:], unix.SOCK_DIAG_BY_FAMILY)
	own.PutUint16(m[6:], unix.NLM_F_REQUEST)
	r := m[unix.NLMSG_HDRLEN:]
	r[0], r[1] = unix.AF_INET, unix.IPPROTO_TCP
	own.PutUint32(r[4:], ^uint32(0)) // in any state
	binary.BigEndian.PutUint16(r[8:], uint16(local.Port))
	binary.BigEndian.PutUint16(r[10:], uint16(remote.Port))
	copy(r[12:], local.IP.To4())
	copy(r[28:], remote.IP.To4())
	own.PutUint64(r[48:], ^uint64(0)) // with any cookie
	if _, err := unix.Write(fd, m); err != nil {
		return ""
	}
	answer := make([]byte, 1<<10)
	n, _, err := unix.Recvfrom(fd, answer, unix.MSG_DONTWAIT) // it was made within the write
	if err != nil {
		return ""
	}
	list, err := syscall.ParseNetlinkMessage(answer[:n])
	if err != nil || len(list) == 0 || list[0].Header.Type != unix.SOCK_DIAG_BY_FAMILY || len(list[0].Data) < diagAnswerLen {
		return ""
	}
	return strconv.FormatUint(uint64(own.Uint32(list[0].Data[diagAnswerLen-4:])), 10)
}
