//go:build linux

// Command longline simulates a distant client by delaying IP packets between two network
// namespaces. Unlike a TCP proxy, it lets the TCP stacks at both ends see the delay. It needs root
// and runs until it is killed.
//
//	longline DELAY NAMESPACE ADDRESS/BITS NAMESPACE ADDRESS/BITS
package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"
)

// underWay is how many packets the line holds in each direction: some 100 MB, so that it is never
// what loses one.
const underWay = 1 << 16

func main() {
	if len(os.Args) != 6 {
		log.Fatal("usage: longline DELAY NAMESPACE ADDRESS/BITS NAMESPACE ADDRESS/BITS")
	}
	delay, err := time.ParseDuration(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	var ends [2]int
	for i := range ends {
		if ends[i], err = plug(fmt.Sprintf("longline%d", i), os.Args[2+2*i], os.Args[3+2*i]); err != nil {
			log.Fatal(err)
		}
	}
	go carry(ends[0], ends[1], delay)
	carry(ends[1], ends[0], delay)
}

// plug makes a network device in a namespace and returns the end that sees its packets.
func plug(name, namespace, address string) (fd int, err error) {
	if fd, err = unix.Open("/dev/net/tun", unix.O_RDWR, 0); err != nil {
		return 0, fmt.Errorf("/dev/net/tun: %w", err)
	}
	request, err := unix.NewIfreq(name)
	if err != nil {
		return 0, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		return 0, fmt.Errorf("making the device %s: %w", name, err)
	}
	for _, args := range [][]string{
		{"link", "set", name, "netns", namespace},
		{"-n", namespace, "address", "add", address, "dev", name},
		{"-n", namespace, "link", "set", name, "txqueuelen", "20000", "up"},
	} {
		if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
			return 0, fmt.Errorf("ip %v: %w: %s", args, err, out)
		}
	}
	return fd, nil
}

// carry takes packets from one end to the other.
func carry(from, to int, delay time.Duration) {
	type packet struct {
		data []byte
		due  time.Time
	}
	line := make(chan packet, underWay)
	go func() {
		for p := range line {
			time.Sleep(time.Until(p.due))
			_, _ = unix.Write(to, p.data) // a device that is going away takes none
		}
	}()
	buf := make([]byte, 64<<10)
	for {
		n, err := unix.Read(from, buf)
		if err != nil {
			log.Fatal(err)
		}
		line <- packet{append([]byte(nil), buf[:n]...), time.Now().Add(delay)}
	}
}
