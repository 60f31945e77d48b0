// Package chance prints a digest of each kind of chance that the overlay must tame.
package chance

import (
	cryptorand "crypto/rand"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

type object struct {
	number  int
	garbage []byte
}

type key struct {
	name string
	of   *object
}

func TestChance(t *testing.T) {
	digest, began := sha256.New(), time.Now()
	var mu sync.Mutex
	note := func(what ...any) {
		mu.Lock()
		defer mu.Unlock()
		fmt.Fprintln(digest, what...)
	}
	synctest.Test(t, func(t *testing.T) {
		note(began.Unix(), cryptorand.Text())
		var all sync.WaitGroup
		var pool sync.Pool
		for worker := range 300 {
			all.Go(func() {
				for range 5 {
					note(worker, rand.Int(), pool.Get())
					pool.Put(worker)
					iterate(t, note)
					_, _ = os.ReadDir(".")
					runtime.Gosched()
					select {
					case <-time.After(time.Second):
						note("one")
					case <-time.After(time.Second):
						note("other")
					}
				}
			})
		}
		runtime.GC()
		all.Wait()
	})
	fmt.Printf("%x\n", digest.Sum(nil))
}

// iterate notes the order of maps with addresses in their keys. It makes work for the collector.
func iterate(t *testing.T, note func(...any)) {
	plain, nested, shared := map[*object]bool{}, map[key]bool{}, new(sync.Map)
	for i := range 20 {
		o := &object{i, make([]byte, 4<<10)}
		plain[o], nested[key{"a", o}] = true, true
		shared.Store(o, true)
	}
	next, stop := iter.Pull(maps.Keys(plain))
	defer stop()
	for o, ok := next(); ok; o, ok = next() {
		if _, found := shared.Load(o); !found || !nested[key{"a", o}] {
			t.Error("a map has lost a key")
		}
		note(o.number)
	}
	for k := range nested {
		note(k.of.number)
	}
	for o := range shared.Range {
		note(o.(*object).number)
	}
}
