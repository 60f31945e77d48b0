//go:build linux

// Package testdisk gives a test a real file system that it may freeze, break and cut off from
// power: ext4 with a journal, in an image file on a loop device. It needs root.
//
// Every operation first verifies that the mount point still holds the test's own image, so a test
// never harms another file system.
package testdisk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Requests and flags of linux/fs.h.
const (
	freezeRequest   = 0xC0045877 // FIFREEZE
	shutdownRequest = 0x8004587D // FS_IOC_SHUTDOWN
	noLogFlush      = 2          // FS_SHUTDOWN_FLAGS_NOLOGFLUSH
	immutable       = 0x10       // FS_IMMUTABLE_FL
)

// Roomy is the size of a disk that is not meant to fill. Images are sparse.
const Roomy = 8 << 30

// Disk is a mounted file system. One goroutine at a time uses it.
type Disk struct {
	Path  string // the mount point
	image string
	kind  string
	thaw  func() error // nil unless frozen
}

// Usable returns why this process cannot make disks, or nil.
func Usable() error {
	if os.Geteuid() != 0 {
		return errors.New("mounting a file system needs root")
	}
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		return err
	}
	_, err := exec.LookPath("mkfs.ext4")
	return err
}

// New returns a disk that lasts as long as the test. Where there can be none, it skips the test, or
// fails it in CI. A test must thaw the disk before it waits for a process that uses it.
func New(t testing.TB) *Disk {
	t.Helper()
	return NewOf(t, "ext4", Roomy)
}

// formatOptions has the arguments of mkfs for each kind of file system.
var formatOptions = map[string][]string{
	"ext4": {"-O", "has_journal", "-N", "16384", "-J", "size=16", "-E", "lazy_journal_init=1"},
	"ext2": {"-b", "4096"},
}

// NewOf is New for any kind of file system that the kernel and mkfs know. Only ext4 supports all of
// the faults.
func NewOf(t testing.TB, kind string, size int64) *Disk {
	t.Helper()
	_, missing := exec.LookPath("mkfs." + kind)
	if err := errors.Join(Usable(), missing); err != nil && os.Getenv("CI") == "" {
		t.Skip(err)
	}
	d, err := format(filepath.Join(t.TempDir(), "disk"), kind, size)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

// Make creates the directory path and an image of size bytes beside it, and mounts the image there.
func Make(path string, size int64) (*Disk, error) { return format(path, "ext4", size) }

func format(path, kind string, size int64) (*Disk, error) {
	d := &Disk{Path: path, kind: kind, image: path + ".img"}
	f, err := os.OpenFile(d.image, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(f.Truncate(size), f.Close(), os.Mkdir(path, 0o750)); err != nil {
		return nil, err
	}
	if err := run("mkfs."+kind, slices.Concat(formatOptions[kind], []string{"-q", d.image})...); err != nil {
		return nil, err
	}
	return d, d.mount()
}

func run(program string, args ...string) error {
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return nil
}

func (d *Disk) mount() error {
	options := "loop"
	if d.kind == "ext4" {
		options += ",noinit_itable"
	}
	return run("mount", "-o", options, d.image, d.Path)
}

// open opens a file or directory, and fails unless that is in the disk's image.
func (d *Disk) open(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NOATIME, 0)
	if err != nil {
		return nil, err
	}
	var s unix.Stat_t
	if err = unix.Fstat(int(f.Fd()), &s); err == nil {
		err = d.owns(s.Dev)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", path, err), f.Close())
	}
	return f, nil
}

var errForeign = errors.New("not on the test's own file system")

// owns fails unless the device is a loop device for the disk's image.
func (d *Disk) owns(device uint64) error {
	if d.kind == "btrfs" {
		device = d.source(device)
	}
	name, err := os.ReadFile(fmt.Sprintf("/sys/dev/block/%d:%d/loop/backing_file", unix.Major(device), unix.Minor(device)))
	backing, backingErr := os.Stat(strings.TrimSpace(string(name)))
	image, imageErr := os.Stat(d.image)
	if errors.Join(err, backingErr, imageErr) != nil || !os.SameFile(backing, image) {
		return errForeign
	}
	return nil
}

// source returns the device behind the disk's mount if that has the given number, and else 0. btrfs
// gives its files a number that belongs to no device.
func (d *Disk) source(number uint64) uint64 {
	var root, device unix.Stat_t
	name, err := exec.Command("findmnt", "--noheadings", "--output", "SOURCE", "--mountpoint", d.Path).Output()
	err = errors.Join(err, unix.Stat(d.Path, &root), unix.Stat(strings.TrimSpace(string(name)), &device))
	if err != nil || root.Dev != number {
		return 0
	}
	return device.Rdev
}

func (d *Disk) ioctl(request uint, value int) error {
	f, err := d.open(d.Path)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), request, value), f.Close())
}

// each calls do for every regular file and directory that does not disappear meanwhile.
func (d *Disk) each(do func(*os.File, fs.FileInfo) error) error {
	return filepath.WalkDir(d.Path, func(path string, e fs.DirEntry, err error) error {
		if err == nil && (e.IsDir() || e.Type().IsRegular()) {
			var f *os.File
			if f, err = d.open(path); err == nil {
				defer f.Close()
				var info fs.FileInfo
				if info, err = f.Stat(); err == nil {
					err = do(f, info)
				}
			}
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// Freeze makes every write hang until Thaw. A hung process cannot be killed, so a second process
// does the thawing, and does it as well if the test dies.
func (d *Disk) Freeze() error {
	root, err := d.open(d.Path)
	if err != nil {
		return err
	}
	defer root.Close()
	thawer := exec.Command("sh", "-c", "read -r _; exec fsfreeze --unfreeze /dev/fd/3/.")
	thawer.ExtraFiles, thawer.SysProcAttr = []*os.File{root}, &syscall.SysProcAttr{Setpgid: true}
	var alive io.Closer
	if alive, err = thawer.StdinPipe(); err != nil {
		return err
	}
	if err := thawer.Start(); err != nil {
		return err
	}
	d.thaw = func() error { return errors.Join(alive.Close(), thawer.Wait()) }
	return d.ioctl(freezeRequest, 0)
}

// Thaw ends a Freeze, if there is one.
func (d *Disk) Thaw() error {
	thaw := d.thaw
	if d.thaw = nil; thaw == nil {
		return nil
	}
	return thaw()
}

// Fail makes writes return errors until Mend, also those to open and mapped files. Reads go on.
func (d *Disk) Fail() error { return d.setFlags(immutable) }

// Mend ends a Fail.
func (d *Disk) Mend() error { return d.setFlags(0) }

// FailFile is Fail for one file.
func (d *Disk) FailFile(path string) error { return d.setFlagsOf(path, immutable) }

// MendFile is Mend for one file.
func (d *Disk) MendFile(path string) error { return d.setFlagsOf(path, 0) }

func (d *Disk) setFlags(flag int) error {
	return d.each(func(f *os.File, _ fs.FileInfo) error { return setFlag(f, flag) })
}

func (d *Disk) setFlagsOf(path string, flag int) error {
	f, err := d.open(path)
	if err != nil {
		return err
	}
	return errors.Join(setFlag(f, flag), f.Close())
}

func setFlag(f *os.File, flag int) error {
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return err
	}
	return unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags)&^immutable|flag)
}

// WriteBack writes some of what is not synced, as the kernel may at any time: of each file nothing,
// everything, or single pages.
func (d *Disk) WriteBack(rng *rand.Rand) error {
	err := d.each(func(f *os.File, info fs.FileInfo) error {
		switch choice := rng.IntN(3); {
		case info.IsDir() || choice == 0:
			return nil
		case choice == 1:
			return writeRange(f, 0, 0)
		}
		return writePages(f, 0, info.Size(), rng)
	})
	if err != nil {
		return err
	}
	// New blocks belong to their files once the file system has committed its journal.
	f, err := os.Create(filepath.Join(d.Path, "written-back"))
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close(), os.Remove(f.Name()))
}

func writeRange(f *os.File, offset, length int64) error {
	return unix.SyncFileRange(int(f.Fd()), offset, length, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT)
}

// writePages writes each dirty page of a range with a chance of one half.
func writePages(f *os.File, offset, length int64, rng *rand.Rand) error {
	var cached unix.Cachestat_t
	err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{Off: uint64(offset), Len: uint64(length)}, &cached, 0)
	page := int64(os.Getpagesize())
	switch {
	case err == nil && cached.Dirty == 0:
		return nil
	case length <= page || err != nil && length <= 1<<20: // before Linux 6.5, dirty pages cannot be found
		if rng.IntN(2) == 0 {
			return nil
		}
		return writeRange(f, offset, length)
	}
	half := max(length/2/page, 1) * page
	return errors.Join(writePages(f, offset, half, rng), writePages(f, offset+half, length-half, rng))
}

// Cut cuts the power: what has not reached the device is lost, and all access fails until Remount.
func (d *Disk) Cut() error { return d.ioctl(shutdownRequest, noLogFlush) }

// Remount mounts the image again, as after a reboot. No process may have a file open, and no other
// mount namespace may hold a copy of the mount: see [Isolate].
func (d *Disk) Remount() error {
	if err := d.unmount(0); err != nil {
		return err
	}
	if err := d.mount(); err != nil {
		return err
	}
	probe := filepath.Join(d.Path, "remounted")
	if err := os.Mkdir(probe, 0o700); err != nil {
		return fmt.Errorf("something keeps the old mount alive: %w", err)
	}
	return os.Remove(probe)
}

func (d *Disk) unmount(flags int) error {
	// A file system that is cut off answers only from its cache.
	var s unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, d.Path, unix.AT_STATX_DONT_SYNC, 0, &s); err != nil {
		return err
	}
	if err := d.owns(unix.Mkdev(s.Dev_major, s.Dev_minor)); err != nil {
		return err
	}
	return os.NewSyscallError("umount "+d.Path, unix.Unmount(d.Path, flags))
}

// Close thaws and unmounts the disk. Its image stays.
func (d *Disk) Close() error { return errors.Join(d.Thaw(), d.unmount(unix.MNT_DETACH)) }
