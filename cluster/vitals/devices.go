package vitals

import (
	"fmt"
	"hash/fnv"
	"os"
)

// Device returns the element of Report.Devices for this process. number tells the disks of a machine
// apart. Outside Linux, all processes of a host share their CPUs and their network.
func Device(r Resource, number uint64) uint64 {
	machine := read("/proc/sys/kernel/random/boot_id")
	if machine == "" {
		machine, _ = os.Hostname() // without a name, all nodes count as one machine
	}
	var part string
	switch r {
	case CPU: // in a container, only the limit tells control groups apart
		part = read("/proc/self/cgroup") + read("/sys/fs/cgroup/cpu.max")
	case Network:
		part, _ = os.Readlink("/proc/self/ns/net") // empty where there are no namespaces
	}
	h := fnv.New64a()
	fmt.Fprintln(h, machine, part, number)
	return h.Sum64()
}

// read returns the content of a file, or "" if this system lacks it.
func read(name string) string {
	b, _ := os.ReadFile(name)
	return string(b)
}
