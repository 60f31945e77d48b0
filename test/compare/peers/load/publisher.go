package main

import (
	"encoding/binary"
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

const (
	headSize = 16 // a body begins with its time of sending and its number
	maxSize  = 4 << 20
)

// noise supplies the rest of each body, so that no broker gains by compressing.
var noise = func() []byte {
	b := make([]byte, 2*maxSize)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}()

// publisher belongs to one goroutine at a time.
type publisher struct {
	sender
	window *window
	head   [headSize]byte
}

func connect(d driver) (publishers []*publisher) {
	phase.Store("connecting")
	for n := range job.publishers {
		w := newWindow()
		publishers = append(publishers, &publisher{sender: d.publisher(n, w), window: w})
	}
	return publishers
}

// publish starts the publishers. stop returns when all that they sent is confirmed.
func publish(publishers []*publisher) (stop func()) {
	var stopped atomic.Bool
	var running sync.WaitGroup
	batch := max(1, min(1000, 128<<10/job.size))
	for _, p := range publishers {
		running.Go(func() {
			for !stopped.Load() && all.sent.Load() < int64(job.most) {
				if !job.backlog {
					all.await(job.lag - batch)
				}
				p.send(batch)
			}
			p.finish()
			p.window.await(0)
		})
	}
	return func() {
		stopped.Store(true)
		running.Wait()
	}
}

// send writes up to n messages at once.
func (p *publisher) send(n int) {
	if job.durable {
		n = min(n, job.window-p.window.await(job.window-1))
	}
	at := now()
	if job.durable {
		p.window.open(n, at)
	}
	end := int(all.sent.Add(int64(n)))
	binary.LittleEndian.PutUint64(p.head[:], uint64(at))
	for number := end - n; number < end; number++ {
		binary.LittleEndian.PutUint64(p.head[8:], uint64(number))
		from := number * 1031 % maxSize
		p.add(number%job.queues, p.head[:], noise[from:from+job.size-headSize])
	}
	p.flush()
}
