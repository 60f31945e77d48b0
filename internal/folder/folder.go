// Package folder finds files in a directory whose path may contain any character.
package folder

import (
	"os"
	"path/filepath"
)

// Match returns the sorted paths of the entries of dir whose name matches pattern, which has the
// syntax of filepath.Match. Unlike filepath.Glob it takes dir literally, and it reports a directory
// that cannot be read: callers take an empty result as proof that there are no such files.
func Match(dir, pattern string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var paths []string
	for _, e := range entries {
		ok, err := filepath.Match(pattern, e.Name())
		if err != nil {
			return nil, err
		}
		if ok {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, nil
}
