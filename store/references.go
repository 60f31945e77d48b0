package store

import (
	"slices"
	"sync"
)

// references knows which committed blocks use which shared bodies (bodies.go). mu guards all fields.
type references struct {
	mu     sync.Mutex
	users  map[bodyID]int    // for each stored body
	byHash map[uint64]bodyID // the newest body with each hash
	unused map[bodyID]bool   // the stored bodies without users
	// blocks has the bodies of each block that uses any, by its key. They are nil until the janitor has
	// read a value that the start has found.
	blocks map[string][]bodyID
	// old are the bodies that the start has found. Each has an extra user until endCount.
	old  []bodyID
	uses int // the sum of users
}

// reset forgets everything. The caller holds mu, or is the only goroutine.
func (r *references) reset() {
	r.users, r.byHash, r.uses = map[bodyID]int{}, map[uint64]bodyID{}, 0
	r.unused, r.blocks = map[bodyID]bool{}, map[string][]bodyID{}
}

// foundBody and foundBlock add what is in the tree at the start.
func (r *references) foundBody(id bodyID) {
	r.users[id], r.byHash[id.hash()] = 1, id
	r.old = append(r.old, id)
	r.uses++
}

func (r *references) foundBlock(key string) { r.blocks[key] = nil }

// count adds the references of a found block, unless that was written or deleted since.
func (r *references) count(key string, ids []bodyID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known, ok := r.blocks[key]; ok && known == nil {
		// The value may be of a transaction that apply has yet to see, and name a new body.
		ids = slices.DeleteFunc(ids, func(id bodyID) bool {
			_, stored := r.users[id]
			return !stored
		})
		r.blocks[key] = ids
		r.add(ids, 1)
	}
}

// awaits reports whether a found block was neither counted, written nor deleted since.
func (r *references) awaits(key string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	known, ok := r.blocks[key]
	return ok && known == nil
}

// endCount follows the last call of count.
func (r *references) endCount() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(r.old, -1)
	r.old = nil
}

// apply follows a committed transaction.
func (r *references) apply(changes []keyChange) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, change := range changes {
		id, isBody := parseBodyKey(change.key)
		switch {
		case isBody && change.bytes == 0:
			r.removeBody(id)
		case isBody:
			if _, moved := r.users[id]; !moved {
				r.users[id], r.byHash[id.hash()], r.unused[id] = 0, id, true
			}
		case change.bodies != nil:
			r.add(change.bodies, 1)
			r.add(r.blocks[string(change.key)], -1)
			r.blocks[string(change.key)] = change.bodies
		default:
			if ids, ok := r.blocks[string(change.key)]; ok {
				r.add(ids, -1)
				delete(r.blocks, string(change.key))
			}
		}
	}
}

func (r *references) removeBody(id bodyID) {
	r.uses -= r.users[id]
	delete(r.users, id)
	delete(r.unused, id)
	if r.byHash[id.hash()] == id {
		delete(r.byHash, id.hash())
	}
	if len(r.users)+len(r.blocks) == 0 {
		r.reset() // a map never shrinks
	}
}

// add changes the number of users of each body by n. It skips those that damage has taken.
func (r *references) add(ids []bodyID, n int) {
	for _, id := range ids {
		users, stored := r.users[id]
		if !stored {
			continue
		}
		r.users[id] = users + n
		r.uses += n
		if users+n == 0 {
			r.unused[id] = true
		} else {
			delete(r.unused, id)
		}
	}
}

// The estimated memory of a body, of a block, and of one use of a body by a block, in bytes.
const (
	bodyCost  = 150
	blockCost = 150
	useCost   = 2 * bodyIDLen
)

// admits reports whether the block with this key may share bodies within a budget of memory. One that
// shares them already may always be written again, because it would grow otherwise.
func (r *references) admits(key []byte, budget int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, shares := r.blocks[string(key)]
	return shares || int64(len(r.users)*bodyCost+len(r.blocks)*blockCost+r.uses*useCost) < budget
}

func (r *references) find(hash uint64) (bodyID, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id, ok := r.byHash[hash]
	return id, ok
}

// someUnused returns up to n bodies without users.
func (r *references) someUnused(n int) (ids []bodyID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id := range r.unused {
		if len(ids) == n {
			break
		}
		ids = append(ids, id)
	}
	return ids
}

// bodies returns the number of stored bodies.
func (r *references) bodies() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return int64(len(r.users))
}
