package config

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// throttlingLimit returns the lowest memory.high of this process's cgroup and its visible ancestors,
// or 0 if there is none. Above it the kernel all but stops a process, so it binds like memory.max,
// which package memlimit reads. systemd sets it for MemoryHigh. root is the root directory.
func throttlingLimit(root fs.FS) (limit uint64, err error) {
	dirs, err := cgroupDirs(root)
	if err != nil {
		return 0, err
	}
	for _, dir := range dirs {
		text, err := readOptional(root, path.Join(dir, "memory.high"))
		if err != nil {
			return 0, err
		}
		if text == "" || text == "max" {
			continue
		}
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("memory.high of /%s: %w", dir, err)
		}
		if limit == 0 || n < limit {
			limit = n
		}
	}
	return limit, nil
}

// cgroupDirs returns the directories of this process's cgroup of version 2 and of its ancestors.
func cgroupDirs(root fs.FS) (dirs []string, err error) {
	groups, err := readOptional(root, "proc/self/cgroup")
	if err != nil {
		return nil, err
	}
	_, own, ok := strings.Cut("\n"+groups, "\n0::")
	if !ok {
		return nil, nil
	}
	own, _, _ = strings.Cut(own, "\n")
	mounts, err := readOptional(root, "proc/self/mountinfo")
	for line := range strings.Lines(mounts) {
		// The fourth field is the cgroup that is mounted, and the fifth is where.
		fields := strings.Fields(line)
		if len(fields) < 5 || !strings.Contains(line, " - cgroup2 ") {
			continue
		}
		below, visible := strings.CutPrefix(own+"/", strings.TrimSuffix(fields[3], "/")+"/")
		if !visible || strings.HasPrefix(below, "../") {
			continue
		}
		dir := path.Join(".", fields[4])
		dirs = append(dirs, dir)
		for name := range strings.FieldsFuncSeq(below, func(r rune) bool { return r == '/' }) {
			dir = path.Join(dir, name)
			dirs = append(dirs, dir)
		}
	}
	return dirs, err
}

// readOptional returns the trimmed text of a file, or "" if it is missing or hidden from this user.
func readOptional(root fs.FS, name string) (string, error) {
	b, err := fs.ReadFile(root, name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return "", nil
	}
	return strings.TrimSpace(string(b)), err
}
