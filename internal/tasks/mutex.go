package tasks

import (
	"sync"
	"sync/atomic"
)

// Mutex is a lock that may be held while waiting for a timer, the network or a disk. Fake time
// (testing/synctest) advances while a goroutine waits for it, which is not so for a sync.Mutex.
// Without contention the two cost the same. The zero value is unlocked.
type Mutex struct {
	wanted atomic.Int32 // by the holder and the waiters
	once   sync.Once
	turn   chan struct{} // passes the lock to a waiter
}

func (m *Mutex) handover() chan struct{} {
	m.once.Do(func() { m.turn = make(chan struct{}, 1) })
	return m.turn
}

// Lock waits for the lock.
func (m *Mutex) Lock() {
	if m.wanted.Add(1) > 1 {
		<-m.handover()
	}
}

// TryLock takes the lock if it is free.
func (m *Mutex) TryLock() bool { return m.wanted.CompareAndSwap(0, 1) }

// Unlock releases the lock.
func (m *Mutex) Unlock() {
	if waiters := m.wanted.Add(-1); waiters > 0 {
		m.handover() <- struct{}{}
	} else if waiters < 0 {
		panic("tasks: unlock of an unlocked Mutex")
	}
}

// RWMutex is to sync.RWMutex what Mutex is to sync.Mutex. A waiting writer keeps new readers out.
type RWMutex struct {
	entry   Mutex // held by a writer, and by a reader while it enters
	inside  Mutex // held by a writer, or for all readers
	readers atomic.Int32
}

// Lock waits until nobody else holds the lock.
func (m *RWMutex) Lock() {
	m.entry.Lock()
	m.inside.Lock()
}

// Unlock undoes Lock.
func (m *RWMutex) Unlock() {
	m.inside.Unlock()
	m.entry.Unlock()
}

// RLock waits until no earlier writer holds or wants the lock.
func (m *RWMutex) RLock() {
	m.entry.Lock()
	if m.readers.Add(1) == 1 {
		m.inside.Lock()
	}
	m.entry.Unlock()
}

// RUnlock undoes RLock.
func (m *RWMutex) RUnlock() {
	if m.readers.Add(-1) == 0 {
		m.inside.Unlock()
	}
}
