package replica

import (
	"sync/atomic"
	"time"

	"github.com/brokerd/brokerd/store/journal"
)

// syncTime is what a sync of the journal takes. Without it, fake time would stand still for as long
// as a test keeps writing.
const syncTime = 5 * time.Millisecond

// pace is the speed of a node's journal.
type pace struct {
	sync    time.Duration
	stalled atomic.Pointer[chan struct{}]
}

// stall holds back all writes until resume, so that a power cut loses them for certain.
func (p *pace) stall() { p.stalled.Store(new(make(chan struct{}))) }

func (p *pace) resume() {
	if c := p.stalled.Swap(nil); c != nil {
		close(*c)
	}
}

type pacedDisk struct {
	journal.Disk
	pace *pace
}

func (d pacedDisk) Open(name string) (journal.File, error) { return d.paced(d.Disk.Open(name)) }

func (d pacedDisk) Create(name string, head []byte, size int64) (journal.File, error) {
	return d.paced(d.Disk.Create(name, head, size))
}

func (d pacedDisk) paced(f journal.File, err error) (journal.File, error) {
	if err != nil {
		return nil, err
	}
	return pacedFile{f, d.pace}, nil
}

type pacedFile struct {
	journal.File
	pace *pace
}

func (f pacedFile) WriteAt(b []byte, at int64) (int, error) {
	if c := f.pace.stalled.Load(); c != nil {
		<-*c
	}
	return f.File.WriteAt(b, at)
}

func (f pacedFile) Sync() error {
	time.Sleep(f.pace.sync)
	return f.File.Sync()
}
