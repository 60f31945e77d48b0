//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

const gremlins = "github.com/go-gremlins/gremlins/cmd/gremlins@v0.6.0"

// goPackage is a part of what go list prints.
type goPackage struct {
	ImportPath, Dir, Export            string
	GoFiles, TestGoFiles, XTestGoFiles []string
	DepOnly                            bool
}

// goCommand runs the go command in dir, and returns its output.
func goCommand(dir string, args ...string) ([]byte, error) {
	cmd := exec.Command("go", args...)
	cmd.Dir, cmd.Stderr = dir, os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%v: %w\n%s", cmd, err, out)
	}
	return out, nil
}

func listPackages(args ...string) (list []goPackage, _ error) {
	out, err := goCommand(".", append([]string{"list", "-json"}, args...)...)
	for d := json.NewDecoder(bytes.NewReader(out)); err == nil && d.More(); {
		var p goPackage
		err = d.Decode(&p)
		list = append(list, p)
	}
	return list, err
}

// mutation is a change that Gremlins proposes for the operator at a place in a file.
type mutation struct {
	Type         string
	Line, Column int
}

// listMutations asks Gremlins for the mutations of each file, by its absolute path.
//
// Even a dry run of Gremlins first runs the tests of its module. So it gets an empty module, with
// the files in a folder that the go command ignores.
func listMutations(packages []goPackage) (map[string][]mutation, error) {
	const ignored = "_sources"
	dir, err := os.MkdirTemp("", "gremlins")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	files := map[string][]byte{"go.mod": []byte("module empty\n"), "empty_test.go": []byte("package empty\n")}
	for _, p := range packages {
		for _, name := range p.GoFiles {
			path := filepath.Join(p.Dir, name)
			if files[ignored+path], err = os.ReadFile(path); err != nil {
				return nil, err
			}
		}
	}
	for name, text := range files {
		if err := writeFile(filepath.Join(dir, name), text); err != nil {
			return nil, err
		}
	}
	if _, err := goCommand(dir, "run", gremlins, "unleash", "--dry-run", "--output", "list.json"); err != nil {
		return nil, err
	}
	var report struct {
		Files []struct {
			Name      string `json:"file_name"`
			Mutations []mutation
		}
	}
	text, err := os.ReadFile(filepath.Join(dir, "list.json"))
	if err := errors.Join(err, json.Unmarshal(text, &report)); err != nil {
		return nil, err
	}
	byFile := map[string][]mutation{}
	for _, f := range report.Files {
		byFile[f.Name[len(ignored):]] = f.Mutations
	}
	return byFile, nil
}

func writeFile(path string, text []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o600)
}
