package auth

import (
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/brokerd/brokerd/internal/tasks"
)

// digest is a cache key that does not reveal the passwords in it.
type digest [sha256.Size]byte

// salt differs between processes.
var salt = sync.OnceValue(func() []byte { return []byte(rand.Text()) })

func digestOf(parts ...string) (d digest) {
	var b []byte
	for _, part := range parts {
		b = append(binary.AppendUvarint(b, uint64(len(part))), part...)
	}
	h := hmac.New(sha256.New, salt())
	h.Write(b)
	h.Sum(d[:0])
	return d
}

// putBounded sets a key, and evicts an arbitrary entry if the map would exceed limit.
func putBounded[K comparable, V any](m *map[K]V, limit int, key K, value V) {
	if *m == nil {
		*m = make(map[K]V)
	}
	if _, known := (*m)[key]; !known && len(*m) >= limit {
		delete(*m, anyKey(*m))
	}
	(*m)[key] = value
}

func anyKey[K comparable, V any](m map[K]V) (key K) {
	for key = range m {
		break
	}
	return key
}

// CacheOptions say how long the answers of a provider are used.
type CacheOptions struct {
	TTL        time.Duration // of an accepted login or a granted right
	RefusalTTL time.Duration
	Size       int // of the accepting answers; refusals get a quarter as many on top
}

// cache holds the answers of a provider, and joins equal requests. It keeps no failure.
type cache struct {
	CacheOptions
	mu sync.Mutex
	// A key is in one map at most. They are apart so that no refusal evicts another kind of answer.
	// Each pending answer has a caller who waits for it.
	pending, accepted, refused map[digest]*answer
	requests                   uint64 // numbers the answers
}

// answer is the result of one request. Its fields are set before done is closed.
type answer struct {
	done    chan struct{}
	account *Account // of a login
	err     error
	until   time.Time
	number  uint64 // grows with each request
	again   int64  // see due; 0 unless the answer has been in the cache
}

// Bounds for find.
const (
	anyAnswer uint64 = 0
	newAnswer uint64 = math.MaxUint64
)

// find returns a valid or pending answer. If mine is true, the caller must fill it. Finished
// answers with a number below since are not valid.
func (c *cache) find(key digest, since uint64) (a *answer, mine bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a = cmp.Or(c.accepted[key], c.refused[key], c.pending[key])
	if a != nil && (a.pending() || (a.number >= since && time.Now().Before(a.until))) {
		return a, false
	}
	delete(c.accepted, key)
	delete(c.refused, key)
	c.requests++
	a = &answer{done: make(chan struct{}), number: c.requests}
	if c.pending == nil {
		c.pending = make(map[digest]*answer)
	}
	c.pending[key] = a
	return a, true
}

func (a *answer) pending() bool { return !tasks.Closed(a.done) }

func (c *cache) fill(key digest, a *answer, account *Account, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	a.account, a.err = account, err
	if err == nil {
		a.until = time.Now().Add(c.TTL)
	} else if errors.Is(err, ErrLoginRefused) {
		a.until = time.Now().Add(c.RefusalTTL)
	}
	a.again = steady() + int64(max(time.Until(a.until), minRefresh))
	close(a.done)
	if c.pending[key] != a { // the cache was cleared meanwhile
		return
	}
	delete(c.pending, key)
	if err == nil {
		putBounded(&c.accepted, c.Size, key, a)
	} else if errors.Is(err, ErrLoginRefused) {
		putBounded(&c.refused, c.Size/4, key, a)
	}
}

func (c *cache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending, c.accepted, c.refused = nil, nil, nil
}
