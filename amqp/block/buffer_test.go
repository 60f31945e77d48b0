package block

import "testing"

func TestBufferIsUsedAgain(t *testing.T) {
	s := buffers{limit: spareBuffers}
	b := &Buffer{bytes: make([]byte, 100_000)}
	s.put(b)
	for _, n := range []int{100_001, 70_000} {
		if s.take(n) != nil {
			t.Errorf("a buffer of 100,000 bytes was given for %d", n)
		}
	}
	if s.take(95_000) != b || s.take(95_000) != nil || s.bytes != 0 {
		t.Errorf("the buffer was not given once, or %d bytes are left", s.bytes)
	}
}

// TestBufferHasHolders has a buffer go to the next body when the last holder is done with it, and
// not before.
func TestBufferHasHolders(t *testing.T) {
	const size = 777_777
	b := NewBuffer(size)
	if cap(b.Bytes()) < size || len(b.Bytes()) != 0 {
		t.Fatalf("%d bytes with room for %d", len(b.Bytes()), cap(b.Bytes()))
	}
	b.Hold()
	b.Done()
	other := NewBuffer(size)
	if other == b {
		t.Fatal("a buffer that somebody has was given away")
	}
	b.Done()
	if NewBuffer(size) != b {
		t.Error("a buffer that nobody has was not used again")
	}
	var none *Buffer
	none.Hold()
	none.Done()
}

func TestSpareBuffersAreBounded(t *testing.T) {
	s := buffers{limit: spareBuffers}
	for range 100 {
		s.put(&Buffer{bytes: make([]byte, 1<<20)})
	}
	if s.bytes != spareBuffers || len(s.spare) != spareBuffers>>20 {
		t.Fatalf("%d buffers with %d bytes", len(s.spare), s.bytes)
	}
	s.trim() // nothing is known of the time before
	for range 3 {
		s.put(s.take(1 << 20)) // one is enough
	}
	s.trim()
	if len(s.spare) != 1 || s.bytes != 1<<20 {
		t.Errorf("%d buffers with %d bytes are left where one was needed", len(s.spare), s.bytes)
	}
	s.trim()
	if len(s.spare) != 0 || s.bytes != 0 {
		t.Errorf("%d buffers with %d bytes are left where none was needed", len(s.spare), s.bytes)
	}
}

// BenchmarkBuffer fills a 1 MiB body in a reused buffer and in fresh memory, with as many bodies
// live as a consumer has in flight. Reuse is an order of magnitude faster, which pays for the
// reference counting.
func BenchmarkBuffer(b *testing.B) {
	const size = 1 << 20
	for name, make := range map[string]func() *Buffer{
		"again": func() *Buffer { return NewBuffer(size) },
		"fresh": func() *Buffer { return &Buffer{bytes: make([]byte, size)} },
	} {
		b.Run(name, func(b *testing.B) {
			source := [size]byte{1}
			var inUse [2]*Buffer
			b.SetBytes(size)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				next := make()
				copy(next.Bytes()[:size], source[:])
				if old := inUse[i%len(inUse)]; old != nil && name == "again" {
					old.Done()
				}
				inUse[i%len(inUse)] = next
			}
		})
	}
}

// BenchmarkArena builds blocks of small messages in pooled arenas, with an allocation for each
// block, and with one for each message. Publishers use the pool, which is several times as fast as
// either.
func BenchmarkArena(b *testing.B) {
	r := Record{RoutingKey: []byte("key"), Properties: []byte{0, 0}, Body: make([]byte, 16)}
	const messages = 1000
	for _, way := range []struct {
		name string
		get  func() []byte
		put  func([]byte)
	}{
		{"pool", func() []byte { return GetArena(TargetLen) }, PutArena},
		{"each-block", func() []byte { return make([]byte, 0, TargetLen) }, func([]byte) {}},
		{"each-message", nil, nil},
	} {
		b.Run(way.name, func(b *testing.B) {
			b.ReportAllocs()
			var one [messages][]byte
			for i := 0; i < b.N; i += messages {
				if way.get == nil {
					for k := range one {
						one[k] = AppendRecord(make([]byte, 0, r.Len()), &r)
					}
					continue
				}
				buf := way.get()
				for range messages {
					buf = AppendRecord(buf, &r)
				}
				way.put(buf)
			}
		})
	}
}

func TestFreeBuffersFollowTheMemoryLimit(t *testing.T) {
	for memory, want := range map[int64]int{64 << 20: 4 << 20, 1 << 40: spareBuffers} {
		var s buffers
		s.setLimit(memory)
		for range 20 {
			s.put(&Buffer{bytes: make([]byte, 1<<20)})
		}
		if s.bytes != want {
			t.Errorf("a limit of %d bytes keeps %d, want %d", memory, s.bytes, want)
		}
	}
}
