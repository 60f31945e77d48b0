//go:build linux

package main

import (
	"context"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// disk models a network volume: a budget of operations and bytes, and a round trip for each read
// and each flush. It never syncs the image, so it says nothing about durability.
type disk struct {
	fs.Inode
	image *os.File

	mu    sync.Mutex
	spent time.Time // up to when the budget is used
	end   int64     // of the last operation; one that continues it is not counted again
}

const burst = 20 * time.Millisecond

// spend waits until the budget allows an operation.
func (d *disk) spend(offset int64, size int) {
	f := *figures.Load()
	seconds := float64(size) / (f[2] * (1 << 20))
	d.mu.Lock()
	if offset != d.end {
		seconds = max(seconds, 1/f[1])
	}
	if earliest := time.Now().Add(-burst); d.spent.Before(earliest) {
		d.spent = earliest
	}
	d.spent, d.end = d.spent.Add(milliseconds(seconds*1e3)), offset+int64(size)
	until := d.spent
	d.mu.Unlock()
	sleepUntil(until)
}

func roundTrip() { sleepUntil(time.Now().Add(milliseconds((*figures.Load())[0]))) }

func (d *disk) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = 0o600, uint64(must(d.image.Stat()).Size())
	return 0
}

func (d *disk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (d *disk) Read(_ context.Context, _ fs.FileHandle, into []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	d.spend(offset, len(into))
	roundTrip()
	n, _ := d.image.ReadAt(into, offset)
	return fuse.ReadResultData(into[:n]), 0
}

func (d *disk) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	d.spend(offset, len(data))
	n, err := d.image.WriteAt(data, offset)
	return uint32(n), fs.ToErrno(err)
}

func (d *disk) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	roundTrip()
	return 0
}

func serveDisk(image, mountpoint string) {
	root, long := &fs.Inode{}, time.Hour
	d := &disk{image: must(os.OpenFile(image, os.O_RDWR, 0))}
	must(fs.Mount(mountpoint, root, &fs.Options{
		MountOptions: fuse.MountOptions{DirectMount: true, MaxWrite: 1 << 20, DisableXAttrs: true, AllowOther: true},
		AttrTimeout:  &long,
		OnAdd: func(ctx context.Context) {
			root.AddChild("disk", root.NewPersistentInode(ctx, d, fs.StableAttr{}), false)
		},
	})).Wait()
}
