//go:build linux

package testdisk

import (
	"os"
	"os/exec"
	"syscall"
)

// Isolate starts the test program again in a mount namespace of its own, so that its mounts end
// with it and no other process copies them. Call it first in TestMain. It does nothing where disks
// are not usable.
func Isolate() error {
	const isolated = "TESTDISK_ISOLATED"
	if os.Getenv(isolated) != "" || Usable() != nil {
		return nil
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	// The mounts are shared only with the namespaces of Booted, which must follow a Remount.
	args := []string{"unshare", "--mount", "--propagation", "private", "sh", "-c", `mount --make-rshared / && exec "$@"`, "sh"}
	return syscall.Exec(unshare, append(args, os.Args...), append(os.Environ(), isolated+"=1"))
}

// Reboot writes a new boot id to a file for [Booted].
func Reboot(bootFile string) error {
	id, err := os.ReadFile("/proc/sys/kernel/random/uuid")
	if err != nil {
		return err
	}
	return os.WriteFile(bootFile, id, 0o644)
}

// Booted returns a command line that runs a program, with the same process id, as if the machine
// had the boot id in bootFile.
func Booted(bootFile, program string, args ...string) (string, []string) {
	const script = `mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"`
	return "unshare", append([]string{"--mount", "--propagation", "slave", "sh", "-c", script, bootFile, program}, args...)
}
