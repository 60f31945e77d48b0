//go:build unix && !linux

package testproc

import "syscall"

// attributes put a process into a group of its own, out of reach of the terminal's signals.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
