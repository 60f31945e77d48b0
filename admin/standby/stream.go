package standby

import (
	"cmp"
	"slices"

	"github.com/brokerd/brokerd/admin/backup"
	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/amqp/queue"
	"github.com/brokerd/brokerd/amqp/stream"
)

// name is that of a stored offset, or of a publisher's sequence.
type name struct {
	Name      string
	Publisher bool
}

type value struct {
	Value   uint64
	Deleted bool
}

// streamHolding is what the copy of a stream has.
type streamHolding struct {
	First, Next uint64
	Probe       uint64 // see lastOf
	Names       map[name]value
}

// streamUpdate appends Runs, which end at Next, and trims to First. Only those for a rescue may
// leave out offsets.
type streamUpdate struct {
	From        uint64 // where the copy ends
	First, Next uint64
	Runs        []stream.Run
	Names       map[name]value // those that have changed
}

// streamFeed reports the changes of a stream.
type streamFeed struct {
	s      *stream.Stream
	packed bool
	has    streamHolding
	update streamUpdate
	end    uint64 // the messages that the names of the update account for
	waits  int    // the bytes of the next read, if an earlier round had no room for them
}

func at(offset uint64) queue.Position { return queue.Position{Kind: queue.AtOffset, Offset: offset} }

// lastOf returns the fingerprint of the message before an offset, or 0 if that cannot be read.
func lastOf(s *stream.Stream, next uint64) uint64 {
	if next == 0 {
		return 0
	}
	last := s.Describe().Stats.Back(next, 1)
	a, err := s.Call(stream.Request{Op: stream.OpRead, From: at(last), Limit: 1})
	if err != nil || len(a.Runs) == 0 || a.Runs[0].First != last {
		return 0
	}
	return queue.Fingerprint(a.Runs[0].Records, nil)
}

func namesOf(a *stream.Response) map[name]value {
	all := map[name]value{}
	for i, n := range slices.Concat(a.Offsets, a.Publishers) {
		all[name{n.Name, i >= len(a.Offsets)}] = value{Value: n.Value}
	}
	return all
}

// openStream is queue.StandbySource.OpenFeed, or with rest OpenRest.
func openStream(s *stream.Stream, h *streamHolding, rest bool) (*streamFeed, error) {
	f := &streamFeed{s: s, packed: !rest, has: *h}
	if probe := lastOf(s, h.Next); h.Next > s.Describe().Offset || probe != 0 && h.Probe != 0 && probe != h.Probe {
		if f.has = (streamHolding{}); !rest {
			return nil, queue.ErrDiverged
		}
	}
	return f, nil
}

// begin reads the names. An offset that is stored later may stand for work that the round misses.
func (f *streamFeed) begin() {
	now := f.s.Describe()
	names, changed := namesOf(&now), map[name]value{}
	for n := range f.has.Names {
		if _, stays := names[n]; !stays && !n.Publisher {
			changed[n] = value{Deleted: true}
		}
	}
	for n, v := range names {
		if old, ok := f.has.Names[n]; !ok || old != v {
			changed[n] = v
		}
	}
	f.update, f.has.Names, f.end = streamUpdate{From: f.has.Next, First: now.Stats.First, Next: f.has.Next, Names: changed}, names, now.Offset
}

// read adds messages to the update, unless limit is used up. It returns their bytes.
func (f *streamFeed) read(limit int, admit func(bytes int) bool) (n int, behind bool, _ error) {
	u := &f.update
	a, err := f.s.Call(stream.Request{Op: stream.OpStats})
	if len(u.Runs) == 0 {
		f.end = max(f.end, a.Stats.Next)
	}
	if err != nil || u.Next >= f.end || limit <= 0 {
		return 0, u.Next < f.end, err
	}
	if !admit(f.waits) {
		return 0, true, nil
	}
	if a, err = f.s.Call(stream.Request{Op: stream.OpRead, From: at(u.Next), Packed: f.packed}); err != nil {
		return 0, true, err
	}
	size := 0
	for _, run := range a.Runs {
		size += len(run.Records)
	}
	if f.waits == 0 && !admit(size) {
		f.waits = size
		return 0, true, nil
	}
	f.waits = 0
	for _, run := range append(a.Runs, stream.Run{First: a.Offset}) {
		if run.First > u.Next && f.packed { // retention has overtaken the copy
			u.Runs = nil
		}
		u.Next = max(u.Next, run.First)
		if run.Count > 0 {
			u.Runs, u.Next, n = append(u.Runs, run), run.First+backup.Offsets(run.Records), n+len(run.Records)
		}
	}
	return cmp.Or(n, limit), u.Next < f.end, nil
}

// take returns the update, or nil if it changes nothing.
func (f *streamFeed) take() *streamUpdate {
	u := f.update
	f.update, u.First = streamUpdate{}, min(u.First, u.Next)
	if u.First <= f.has.First && u.Next == f.has.Next && len(u.Names) == 0 {
		return nil
	}
	f.has.First, f.has.Next = u.First, u.Next
	return &u
}

func holdStream(s *stream.Stream) (streamHolding, error) {
	a, err := s.Call(stream.Request{Op: stream.OpList})
	return streamHolding{a.Stats.First, a.Stats.Next, lastOf(s, a.Stats.Next), namesOf(&a)}, err
}

// applyStream stores the messages of u in a copy.
func applyStream(s *stream.Stream, u *streamUpdate) error {
	steps := []stream.Request{{Op: stream.OpRestore, Offset: u.Next, Runs: u.Runs}, {Op: stream.OpTrim, From: at(u.First)}}
	start := u.Next
	if len(u.Runs) > 0 {
		start = u.Runs[0].First
	}
	a, err := s.Call(stream.Request{Op: stream.OpStats})
	if a.Stats.Next < u.From {
		return cmp.Or(err, queue.ErrDiverged)
	} else if start > a.Stats.Next { // only an empty stream can skip offsets
		steps = slices.Insert(steps, 0, stream.Request{Op: stream.OpTrim, From: at(a.Stats.Next)})
	}
	for i := 0; i < len(steps) && err == nil; i++ {
		a, err = s.Call(steps[i])
	}
	if err == nil && a.Stats.Next != u.Next {
		return queue.ErrDiverged
	}
	return err
}

func applyNames(s *stream.Stream, names map[name]value) error {
	r := stream.Request{Op: stream.OpRestore}
	for n, v := range names {
		switch named := (stream.Named{Name: n.Name, Value: v.Value}); {
		case n.Publisher:
			r.Publishers = append(r.Publishers, named)
		case !v.Deleted:
			r.Offsets = append(r.Offsets, named)
		default:
			if _, err := s.Call(stream.Request{Op: stream.OpDeleteOffset, Name: n.Name}); err != nil {
				return err
			}
		}
	}
	_, err := s.Call(r)
	return err
}

// adoptStream publishes the messages of u. An empty stream first skips to their offsets.
func adoptStream(s *stream.Stream, u *streamUpdate) error {
	if _, err := s.Call(stream.Request{Op: stream.OpRestore, Offset: u.Runs[0].First}); err != nil {
		return err
	}
	p := new(queue.Publication)
	for _, run := range u.Runs {
		for rest := run.Records; len(rest) > 0; {
			var r block.Record
			n, err := block.Parse(rest, nil, &r)
			if err != nil {
				return err
			} else if !p.Block.Fits(&r) {
				s.Publish(p)
				p = new(queue.Publication)
			}
			p.Block.Append(&r)
			rest = rest[n:]
		}
	}
	s.Publish(p)
	_, err := s.Call(stream.Request{Op: stream.OpList}) // it waits for the commit, and a failed write ends the engine
	return err
}
