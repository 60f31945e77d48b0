// Command overlay writes the files for "go test -overlay" with which a simulation replays, and prints
// the path of their list. It makes them from the sources of the installed Go, and fails if its edits
// do not fit those.
//
//	go test -overlay "$(go run ./test/simulation/overlay bin/overlay)" ./test/simulation
//
// A program with the overlay that has a seed in REPLAY_SCHEDULE, and GOMAXPROCS=1, draws all chance
// from that seed, including the order of the goroutines in its synctest bubble. It needs Linux.
// Weak pointers and cleanups still depend on the collector.
package main

import (
	"cmp"
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"strings"
)

var (
	//go:embed runtime.go.txt
	runtimeFile string
	//go:embed maps.go.txt
	mapsFile string
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: overlay DIRECTORY")
		os.Exit(2)
	}
	list, err := generate(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "overlay:", err)
		os.Exit(1)
	}
	fmt.Println(list)
}

// generate writes the overlay to dir, and returns the path of its list.
func generate(dir string) (string, error) {
	if runtime.GOOS != "linux" {
		return "", fmt.Errorf("a replay needs Linux, not %s", runtime.GOOS)
	}
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return "", fmt.Errorf("go env GOROOT: %w", err)
	}
	sources := filepath.Join(strings.TrimSpace(string(root)), "src")
	files, err := edited(sources)
	if err != nil {
		return "", fmt.Errorf("test/simulation/overlay/edits.go does not fit %s: %w", runtime.Version(), err)
	}
	if dir, err = filepath.Abs(dir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return "", err
	}
	replace := map[string]string{}
	for name, text := range files {
		// With the ending .go, the folder would be a package of the module.
		to := filepath.Join(dir, strings.ReplaceAll(name, "/", "-")+".txt")
		if err := os.WriteFile(to, []byte(text), 0o600); err != nil {
			return "", err
		}
		replace[filepath.Join(sources, name)] = to
	}
	text, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	list := filepath.Join(dir, "overlay.json")
	return list, os.WriteFile(list, text, 0o600)
}

// edited returns the new and the changed files, by their paths below sources.
func edited(sources string) (map[string]string, error) {
	files := map[string]string{"runtime/replay.go": runtimeFile, mapsFolder + "/replay.go": mapsFile}
	for _, e := range edits {
		if files[e.file] == "" {
			text, err := os.ReadFile(filepath.Join(sources, e.file))
			if err != nil {
				return nil, err
			}
			files[e.file] = string(text)
		}
		if n := strings.Count(files[e.file], e.at); n != 1 {
			return nil, fmt.Errorf("%s has %q %d times, and not once", e.file, e.at, n)
		}
		files[e.file] = strings.Replace(files[e.file], e.at, strings.ReplaceAll(e.to, "$0", e.at), 1)
	}
	return files, detourHashes(sources, files)
}

// detourHashes must reach all calls: a map with two hash functions would lose its keys.
func detourHashes(sources string, files map[string]string) error {
	entries, err := os.ReadDir(filepath.Join(sources, mapsFolder))
	if err != nil {
		return err
	}
	before := len(files)
	for _, entry := range entries {
		name := path.Join(mapsFolder, entry.Name())
		if strings.HasSuffix(name, "_test.go") || !strings.HasSuffix(name, ".go") {
			continue
		}
		text, err := os.ReadFile(filepath.Join(sources, name))
		if err != nil {
			return err
		}
		changed := strings.ReplaceAll(cmp.Or(files[name], string(text)), hashCall, hashDetour)
		if entry.Name() == "runtime_fast32.go" || entry.Name() == "runtime_fast64.go" {
			if n := strings.Count(changed, wordHash); n == 0 || n != strings.Count(changed, "AES(") {
				return fmt.Errorf("%s hashes other than after %q", name, wordHash)
			}
			changed = strings.ReplaceAll(changed, wordHash, wordDetour)
		}
		if strings.Contains(changed, ".Hasher") {
			return fmt.Errorf("%s uses a hash function other than by %q", name, hashCall)
		}
		if changed != string(text) {
			files[name] = changed
		}
	}
	if len(files) == before {
		return fmt.Errorf("%s has no %q", mapsFolder, hashCall)
	}
	return nil
}
