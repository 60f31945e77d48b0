// Command habits repeats what applications do besides steady publishing, on any broker of AMQP 0-9-1.
// The habits of devices also need MQTT on port 1883.
//
//	habits [FLAG...] HABIT URI...
//
// It prints the steps a second, the 99th percentile of a step in microseconds, the number of all
// steps, and the bytes of all published bodies. Without arguments it lists the habits.
// test/compare/habits.sh runs it.
package main

import (
	"flag"
	"fmt"
	"log"
	"slices"
	"sync"
	"time"
)

var (
	queueType = flag.String("type", "classic", "type of the queues")
	workers   = flag.Int("workers", 9, "number of applications; with nine, each of three nodes uses a queue of each")
	duration  = flag.Duration("for", 3*time.Second, "length of the run")
)

func main() {
	flag.Parse()
	if flag.NArg() == 0 {
		for _, h := range habits {
			fmt.Printf("%s|classic quorum|%s\n", h.name, h.title)
		}
		for _, h := range deviceHabits {
			fmt.Printf("%s|mqtt|%s\n", h.name, h.title)
		}
		return
	}
	all := slices.Concat(habits, deviceHabits)
	i := slices.IndexFunc(all, func(h habit) bool { return h.name == flag.Arg(0) })
	if i < 0 || flag.NArg() < 2 || *workers < 1 || *duration <= 0 {
		log.Fatal("usage: habits [FLAG...] HABIT URI...")
	}
	var apps []*app
	for n := range *workers {
		a := newApp(n, flag.Args()[1:])
		if prepare := all[i].prepare; prepare != nil {
			prepare(a)
		}
		apps = append(apps, a)
	}
	began := time.Now()
	took := repeat(apps, all[i].step, began.Add(*duration))
	fmt.Printf("%.1f %d %d %d\n", float64(len(took))/time.Since(began).Seconds(), took[len(took)*99/100].Microseconds(), len(took), published.Load())
	for _, a := range apps {
		must(a.ch.QueueDelete(a.queue, false, false, false))
	}
}

// repeat has all applications take steps until end, and returns the sorted times of the steps.
func repeat(apps []*app, step func(*app), end time.Time) (took []time.Duration) {
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, a := range apps {
		all.Go(func() {
			for more := true; more; more = time.Now().Before(end) {
				began := time.Now()
				step(a)
				mu.Lock()
				took = append(took, time.Since(began))
				mu.Unlock()
			}
		})
	}
	all.Wait()
	slices.Sort(took)
	return took
}

func succeed(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	succeed(err)
	return v
}
