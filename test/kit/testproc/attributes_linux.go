package testproc

import "syscall"

// attributes put a process into a group of its own, out of reach of the terminal's signals, and
// have it end with this one.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
