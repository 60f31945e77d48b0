package store

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/brokerd/brokerd/amqp/block"
	"github.com/brokerd/brokerd/test/kit/testwait"
)

func TestRefusedDeletionWithoutOwnerIsRepeated(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, 64<<20)
	s := openAt(t, Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, tick: 20 * time.Millisecond})
	defer closeStore(t, s)
	op := put(1, 0, 1, 1, 1<<10)
	must(t, do(t, s, op))
	hog, err := os.Create(filepath.Join(disk, "hog"))
	must(t, err)
	defer hog.Close()
	must(t, unix.Fallocate(int(hog.Fd()), 0, 0, s.FreeBytes()-s.opt.MinFree/8))
	s.Submit(&block.Op{Kind: block.OpDelete, Queue: 1, Remove: []block.Desc{op.Desc}})
	testwait.Until(t, "the deletion is not refused", func() bool { return errors.Is(s.Trouble(), ErrNoSpace) })
	info, err := hog.Stat()
	must(t, err)
	must(t, hog.Truncate(info.Size()-s.opt.MinFree/2)) // enough for deletions alone
	testwait.Until(t, "the block stays", func() bool { return s.Stats().Live == 0 })
}

func TestRefusedLastMarkIsNoCleanEnd(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, 64<<20)
	o := Options{Dir: filepath.Join(disk, "store"), MinFree: 32 << 20, ValueFile: 16 << 20, tick: 20 * time.Millisecond}
	s := openAt(t, o)
	must(t, do(t, s, put(1, 0, 1, 1, 1<<10)))
	hog, err := os.Create(filepath.Join(disk, "hog"))
	must(t, err)
	defer hog.Close()
	must(t, unix.Fallocate(int(hog.Fd()), 0, 0, s.FreeBytes()-o.MinFree/8))
	s.Submit(&block.Op{Kind: block.OpMark, Queue: 1, Mark: 1})
	testwait.Until(t, "the mark is refused", func() bool { return errors.Is(s.Trouble(), ErrNoSpace) })
	must(t, hog.Truncate(0))
	closeStore(t, s)
	s = openAt(t, o)
	defer closeStore(t, s)
	if r := s.Recovered()[1]; r.Clean {
		t.Errorf("the mark %d counts as exact", r.Mark)
	}
}
