package tasks

import "sync"

// Mutex is a lock that may be held while waiting for a timer, the network or a disk. Fake time
// (testing/synctest) advances while a goroutine waits for it, which is not so for a sync.Mutex.
// The zero value is unlocked.
type Mutex struct {
	once sync.Once
	held chan struct{}
}

// Lock waits for the lock. Goroutines get it in the order in which they asked.
func (m *Mutex) Lock() {
	m.once.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

// Unlock releases the lock.
func (m *Mutex) Unlock() {
	select {
	case <-m.held:
	default:
		panic("tasks: unlock of an unlocked Mutex")
	}
}
