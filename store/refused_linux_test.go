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
