package ctl

import (
	"errors"
	"os"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/brokerd/brokerd/admin/client"
	"github.com/brokerd/brokerd/admin/definitions"
	adminv1 "github.com/brokerd/brokerd/proto/admin/v1"
)

// withDefinitions adapts a command that reads a definitions file or a directory of them. It passes
// run the path, as messages show it, and at least one file.
func withDefinitions(run func(c *Call, name string, files []*adminv1.DefinitionFile) error) func(*Call) error {
	return func(c *Call) error {
		path, read, err := c.namedDefinitions()
		if err != nil {
			return err
		}
		var files []*adminv1.DefinitionFile
		for _, f := range read {
			files = append(files, &adminv1.DefinitionFile{Name: strings.ToValidUTF8(f.Name, "?"), Content: f.Data})
		}
		return run(c, ShownPath(path), files)
	}
}

// namedDefinitions reads the file or the directory that the command line names.
func (c *Call) namedDefinitions() (path string, _ []definitions.File, _ error) {
	path, err := c.flagOrArgument("file")
	if err != nil {
		return "", nil, err
	}
	if path == "" {
		return "", nil, Usagef("name the file: %s FILE (- for standard input)", c.Cmd.CommandPath())
	}
	files, err := c.readDefinitions(path)
	return path, files, err
}

func (c *Call) readDefinitions(path string) ([]definitions.File, error) {
	info, err := os.Stat(path)
	if path == "-" || err != nil || !info.IsDir() {
		if path != "-" && err == nil && info.Size() > MaxDefinitions {
			return nil, errTooLarge(path)
		}
		data, err := c.ReadFile(path, MaxDefinitions)
		return []definitions.File{{Name: ShownPath(path), Data: data}}, err
	}
	files, err := definitions.ReadDirectory(path, MaxDefinitions)
	if _, large := errors.AsType[*definitions.TooLargeError](err); large {
		return nil, errTooLarge(path)
	}
	if err == nil && len(files) == 0 {
		return nil, client.Problemf(client.ExitNoInput, "%s has no file that ends in .json, .yaml or .yml", ShownPath(path))
	}
	return files, client.FileProblem(err)
}

func errTooLarge(path string) error {
	return client.Problemf(client.ExitData, "%s has more than %d bytes", ShownPath(path), MaxDefinitions)
}

// upload is what a request carries: name and data, which every release reads, or else files.
type upload struct {
	name  string
	data  []byte
	files []*adminv1.DefinitionFile
}

// uploadOf uses the older fields for a single JSON file. newOptions says that the request has fields
// that an older node would ignore. Such a node then finds no definitions, and refuses the request.
func uploadOf(files []*adminv1.DefinitionFile, newOptions bool) upload {
	first := definitions.File{Name: files[0].GetName(), Data: files[0].GetContent()}
	if len(files) > 1 || newOptions || first.IsYAML() {
		return upload{files: files}
	}
	return upload{name: first.Name, data: first.Data}
}

// explain replaces the error with which an older node answers a request with files.
func (u upload) explain(err error) error {
	const noDefinitions = "definitions:1:1: found the end of the file"
	if len(u.files) > 0 && u.files[0].GetName() != "definitions" && strings.HasPrefix(status.Convert(err).Message(), noDefinitions) {
		return client.Problemf(client.ExitFailure, "the node is too old for YAML, several files, --owner and --alter: upgrade it first")
	}
	return err
}
