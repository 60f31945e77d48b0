package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"slices"
	"strings"
)

var messageFileName = regexp.MustCompile(`^\d{8}T\d{6}Z-[0-9a-f]{8}-\d{6,}$`)

// namesIn is List for a folder that may be missing.
func namesIn(folder Folder) ([]string, error) {
	names, err := folder.List()
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return names, err
}

// clearLeftover deletes an unfinished backup, and refuses a folder with anything else in it. A
// backup writes its definitions late, so that it never looks like a user's export.
func clearLeftover(folder Folder, warn func(string)) error {
	names, err := namesIn(folder)
	if err != nil || len(names) == 0 {
		return err
	}
	if slices.Contains(names, sumsFile) { // its messages are of another time, so it is no success of this run
		return fmt.Errorf("%s is not empty: it has a finished backup, which backup verify checks; name a directory that is not there", folder)
	}
	foreign := func(name string) bool {
		temporary := name != sumsFile && strings.HasPrefix(name, sumsFile)
		return !temporary && !slices.Contains([]string{messagesDir, queuesFile, definitionsFile, formerFile, infoFile}, name)
	}
	messages, err := namesIn(folder.Sub(messagesDir))
	if err != nil {
		return err
	}
	if slices.ContainsFunc(names, foreign) || !slices.Contains(names, messagesDir) && !slices.Contains(names, queuesFile) ||
		slices.ContainsFunc(messages, func(name string) bool { return !messageFileName.MatchString(name) }) {
		return fmt.Errorf("%s is not empty: name a directory that is not there", folder)
	}
	if dir, ok := folder.(Dir); ok { // the directory itself may be a link or a mount point
		for _, name := range names {
			err = errors.Join(err, dir.Sub(name).Remove(sumsFile))
		}
		return err
	}
	if err := folder.Remove(sumsFile); err != nil && warn != nil { // objects can be overwritten
		warn(fmt.Sprintf("the remains of an unfinished backup stay: %v", err))
	}
	return nil
}

// checkUndisturbed fails if another backup has taken the files written so far for a leftover.
func checkUndisturbed(ctx context.Context, folder Folder, sums []byte) (err error) {
	b := &Backup{source: folder}
	if b.sums, err = readSums(sums); err != nil {
		return err
	}
	messages, err := namesIn(folder.Sub(messagesDir))
	if err != nil {
		return err
	}
	for path := range b.sums {
		name, ok := strings.CutPrefix(path, messagesDir+"/")
		if _, found := slices.BinarySearch(messages, name); ok && !found {
			return fmt.Errorf("%s in %s was deleted meanwhile, perhaps by another backup", path, folder)
		}
	}
	return b.check(ctx, queuesFile, nil)
}
