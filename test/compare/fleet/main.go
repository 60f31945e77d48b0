// Command fleet connects MQTT devices all at once, each as its own user from device1 on. A device
// that fails tries again after two seconds. When all are online, it prints the seconds that this took
// and the number of failed attempts. It fails if a password is answered as wrong.
//
//	fleet ADDRESS DEVICES PASSWORD
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/amqp/wiremqtt"
)

const (
	patience   = 30 * time.Second // of one attempt
	retryAfter = 2 * time.Second
	maxRun     = 10 * time.Minute
)

// Return codes of a CONNACK in MQTT 3.1.1.
const accepted, unavailable = 0, 3

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: fleet ADDRESS DEVICES PASSWORD")
	}
	devices, err := strconv.ParseUint(os.Args[2], 10, 16)
	if err != nil {
		log.Fatal(err)
	}
	time.AfterFunc(maxRun, func() { log.Fatal("the fleet is not back after ", maxRun) })
	online := make([]net.Conn, devices)
	var failed atomic.Int64
	var all sync.WaitGroup
	began := time.Now()
	for i := range online {
		name := fmt.Append(nil, "device", i+1)
		m := wiremqtt.Connect{Version: wiremqtt.V311, CleanStart: true, ClientID: name, User: name, Password: []byte(os.Args[3])}
		all.Go(func() {
			for {
				online[i] = connect(os.Args[1], &m)
				if online[i] != nil {
					return
				}
				failed.Add(1)
				time.Sleep(retryAfter)
			}
		})
	}
	all.Wait()
	fmt.Printf("%.2f %d\n", time.Since(began).Seconds(), failed.Load())
	// The devices stay until the input ends, so that their departure is not measured.
	_, _ = io.Copy(io.Discard, os.Stdin)
	runtime.KeepAlive(online)
}

// connect returns nil if the device should try again.
func connect(address string, m *wiremqtt.Connect) net.Conn {
	c, err := net.DialTimeout("tcp", address, patience)
	if err != nil {
		return nil
	}
	// If one of these fails, so does the read.
	_ = c.SetDeadline(time.Now().Add(patience))
	_, _ = c.Write(m.Append(nil))
	var connack [4]byte
	if _, err := io.ReadFull(c, connack[:]); err != nil || connack[3] == unavailable {
		_ = c.Close()
		return nil
	}
	if connack[3] != accepted {
		log.Fatalf("%s is refused with the code %d", m.User, connack[3])
	}
	return c
}
