// Package testnet provides tests with free loopback addresses, and with a TCP proxy that simulates
// network faults.
package testnet

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"
)

// given has when each address was given away: its user may not listen yet, or be down for a moment.
var (
	givenMu sync.Mutex
	given   = make(map[string]time.Time)
	claims  []net.PacketConn // see claim
)

// reserved is for how long nobody else gets an address: longer than a test takes, and short enough
// for tests that go on for days.
const reserved = time.Hour

// FreeAddress returns a loopback address, host:port, that nobody listens at, not the same one again
// within an hour, and none that another test process has. The port is below those that the system
// gives to outgoing connections, so that it is still free when its user comes back after a pause.
func FreeAddress(t testing.TB) string {
	t.Helper()
	list, err := FreeAddresses(1)
	if err != nil {
		t.Fatal(err)
	}
	return list[0]
}

// FreeAddresses is FreeAddress for n of them, outside of a test.
func FreeAddresses(n int) (list []string, err error) {
	givenMu.Lock()
	defer givenMu.Unlock()
	for len(list) < n {
		address := pick()
		if address != "" {
			given[address] = time.Now()
			list = append(list, address)
		} else if !claim() {
			return nil, errors.New("no free port found")
		}
	}
	return list, nil
}

// Ports are given from blocks, each of which belongs to one process: tests of several packages run
// at the same time.
const firstPort, blockSize, blocks = 12000, 200, 90

// pick returns a free address in the blocks of this process that nobody was given lately, "" if
// there is none. givenMu is held.
func pick() string {
	for _, c := range claims {
		for _, i := range rand.Perm(blockSize) {
			address := loopback(c.LocalAddr().(*net.UDPAddr).Port + i)
			if time.Since(given[address]) >= reserved && free(address) {
				return address
			}
		}
	}
	return ""
}

// claim makes another block this process's until it ends, by taking the UDP port with which the
// block begins. It reports whether there was one. givenMu is held.
func claim() bool {
	for _, i := range rand.Perm(blocks) {
		if c, err := net.ListenPacket("udp", loopback(firstPort+i*blockSize)); err == nil {
			claims = append(claims, c)
			return true
		}
	}
	return false
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

// free reports whether one can listen at address. A process that is being started has all files of
// this one for a moment: without the lock it might keep the listener open after Close.
func free(address string) bool {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	l, err := net.Listen("tcp", address)
	return err == nil && l.Close() == nil
}
