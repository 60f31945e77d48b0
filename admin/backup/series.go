package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Series is a folder with backups that are named by their time.
type Series struct {
	folder            Folder
	names, unfinished []string // oldest first
}

var seriesName = regexp.MustCompile(`^\d{8}T\d{6}Z(-\d+)?$`)

// abandonedAfter is the idle time after which an unfinished backup counts as abandoned.
const abandonedAfter = 24 * time.Hour

// OpenSeries lists the backups in a folder, which may be missing.
func OpenSeries(folder Folder) (*Series, error) {
	s := &Series{folder: folder}
	names, err := folder.List()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, name := range names {
		if !seriesName.MatchString(name) {
			continue
		}
		switch files, err := folder.Sub(name).List(); {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission), errors.Is(err, syscall.ENOTDIR):
		case err != nil: // it must not pass for unfinished, and be deleted
			return nil, err
		case slices.Contains(files, sumsFile):
			s.names = append(s.names, name)
		default:
			s.unfinished = append(s.unfinished, name)
		}
	}
	return s, nil
}

// Newest returns the last finished backup, or nil.
func (s *Series) Newest() Folder {
	if len(s.names) == 0 {
		return nil
	}
	return s.folder.Sub(s.names[len(s.names)-1])
}

// Sweep deletes abandoned backups, as far as it can. A younger unfinished one may be in progress.
// So one that looks abandoned at now must also be so by a second clock.
func (s *Series) Sweep(now time.Time, second func() (time.Time, error)) (failures error) {
	for _, name := range s.unfinished {
		last, err := s.folder.Sub(name).Modified()
		abandoned := errors.Is(err, fs.ErrNotExist)
		if err == nil && now.Sub(last) >= abandonedAfter {
			var then time.Time
			then, err = second()
			abandoned = err == nil && then.Sub(last) >= abandonedAfter
		}
		if abandoned {
			err = s.folder.Sub(name).Remove(sumsFile)
		}
		failures = errors.Join(failures, err)
	}
	return failures
}

// Next returns the folder for a new backup.
func (s *Series) Next(now time.Time) Folder {
	name := now.UTC().Format("20060102T150405Z")
	if taken := slices.Concat(s.names, s.unfinished); len(taken) > 0 && slices.Max(taken) >= name { // same second, or the clock went back
		base, number, _ := strings.Cut(slices.Max(taken), "-")
		k, _ := strconv.Atoi(number) // none is 0
		name = fmt.Sprintf("%s-%03d", base, k+1)
	}
	s.names = append(s.names, name)
	return s.folder.Sub(name)
}

func (s *Series) sources() (list []Source) {
	for _, name := range s.names {
		list = append(list, s.folder.Sub(name))
	}
	return list
}

// Choose returns the backup that c picks, or nil if the series has none.
func (s *Series) Choose(c Choice) (Source, error) {
	if len(s.names) == 0 {
		return nil, nil
	}
	return c.among(s.sources())
}

// Prune deletes all but the last n backups, as far as it can. Those of a vhost count apart from those
// of the cluster, and never displace them. It spares the last backup of each cluster
// and the last complete one, and tells warn of those. Call it only once the backup of Next is finished.
// One that is deleted in part counts as unfinished, and is left to Sweep.
func (s *Series) Prune(n int, warn func(string)) (failures error) {
	list := readEntries(s.sources())
	newest := list[len(list)-1]
	if rival := rivalOf(newest, list); rival != nil {
		warn(fmt.Sprintf("%s is of another cluster, and this one was not restored from it: "+
			"restore it, or move that cluster's backups out of the series", rival))
	}
	for i, old := range list[:firstKept(list, n)] {
		switch {
		case !newest.covers(old.VHost):
		case errors.Is(old.err, ErrDamaged), old.err == nil && slices.ContainsFunc(list[i+1:], old.replacedBy):
			failures = errors.Join(failures, s.folder.Sub(s.names[i]).Remove(sumsFile))
		case errors.Is(old.err, fs.ErrNotExist): // another run has deleted it
		case old.err != nil:
			failures = errors.Join(failures, old.err)
		case old.Origin.same(newest.Origin):
			warn(fmt.Sprintf("%s stays, because it is the last complete backup", old))
		default:
			warn(fmt.Sprintf("%s stays until you delete it, because no later backup is known to replace it", old))
		}
	}
	return failures
}

// firstKept returns the index of the nth last backup that is of the same vhost as the last, or 0.
func firstKept(list []*entry, n int) int {
	for i, e := range slices.Backward(list) {
		if e.VHost == list[len(list)-1].VHost {
			n--
		}
		if n <= 0 {
			return i
		}
	}
	return 0
}
