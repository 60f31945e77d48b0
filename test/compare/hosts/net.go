//go:build linux

package main

import (
	"bytes"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/unix"
)

type packet struct {
	data []byte
	due  time.Time
}

// route forwards IPv4 packets between tun devices, late and with losses, but in order.
func route(names []string) {
	var devices []int
	for _, name := range names {
		device := must(unix.Open("/dev/net/tun", unix.O_RDWR, 0))
		request := must(unix.NewIfreq(name))
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		check(unix.IoctlIfreq(device, unix.TUNSETIFF, request))
		devices = append(devices, device)
	}
	for from := range devices {
		go forward(devices, from)
	}
	select {}
}

func forward(devices []int, from int) {
	var lines []chan packet
	for _, device := range devices {
		line := make(chan packet, 8192)
		lines = append(lines, line)
		go func() {
			for p := range line {
				sleepUntil(p.due)
				_, _ = unix.Write(device, p.data)
			}
		}()
	}
	buffer := make([]byte, 1<<16)
	for {
		n := must(unix.Read(devices[from], buffer))
		to := int(buffer[19]) - 1
		if n < 20 || buffer[0]>>4 != 4 || to < 0 || to >= len(devices) {
			continue
		}
		if f := *figures.Load(); rand.Float64()*100 >= max(f[2*from+1], f[2*to+1]) {
			lines[to] <- packet{bytes.Clone(buffer[:n]), time.Now().Add(milliseconds(max(f[2*from], f[2*to])))}
		}
	}
}
