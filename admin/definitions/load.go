package definitions

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/brokerd/brokerd/cluster"
	"github.com/brokerd/brokerd/cluster/meta"
	"github.com/brokerd/brokerd/internal/folder"
)

// Loaded is the result of Load.
type Loaded struct {
	// Skipped is set if the content is unchanged since the last load. Only its missing temporary
	// objects are declared then.
	Skipped     bool
	Definitions *Definitions // nil if skipped
	Report      *Report
}

// Load imports a file, or the files in a directory, unless the cluster has [Seen] the same
// content. For an invalid path or content it returns [Errors] and changes nothing.
func Load(ctx context.Context, b *cluster.Broker, path string) (*Loaded, error) {
	return load(ctx, b, path, true)
}

// LoadAlways is Load, but also imports content that the cluster has seen.
func LoadAlways(ctx context.Context, b *cluster.Broker, path string) (*Loaded, error) {
	return load(ctx, b, path, false)
}

func load(ctx context.Context, b *cluster.Broker, path string, skipSeen bool) (*Loaded, error) {
	files, err := read(path)
	if err != nil {
		return nil, Errors{{Position: Position{File: path}, Text: err.Error()}}
	}
	digest := digestOf(files)
	if skipSeen && Seen(b.State(), digest) {
		return &Loaded{Skipped: true, Report: reload(ctx, b, files)}, renewOwn(ctx, b, digest)
	}
	ctx = For(ctx, b)
	d, err := parseAll(ctx, files, false)
	if err != nil {
		if valid, broken := parseAll(ctx, files, true); broken == nil {
			err = allMistakes(b.State(), valid)
		}
		return nil, err
	}
	if d.detached {
		return nil, errDetached(path)
	}
	d.Warnings = append(d.Warnings, unreadYAML(path, files)...)
	planner := func(s *meta.State) (Plan, error) { return Diff(s, d.Under(Terms{AddOnly: true})) }
	// A file with which an earlier release has started must not stop this one.
	o := ApplyOptions{KeepInvalidLinks: true, SkipRefused: true}
	report, err := Execute(cluster.WithAuthor(ctx, meta.Author{Administrator: true}), b, planner, o)
	if err != nil {
		return nil, err
	}
	if err := noteLoaded(ctx, b, digest); err != nil {
		return nil, fmt.Errorf("noting that definitions were loaded: %w", err)
	}
	return &Loaded{Definitions: d, Report: report}, nil
}

// Redeclare declares only the missing temporary objects of a file that was loaded before. The
// cluster may have loaded a newer one since.
func Redeclare(ctx context.Context, b *cluster.Broker, path string) (*Report, error) {
	files, err := read(path)
	if err != nil {
		return nil, err
	}
	return reload(ctx, b, files), nil
}

// Declared returns a test for the vhosts, policies, parameters and topology that a file names.
func Declared(ctx context.Context, path string) (func(meta.Entity) bool, error) {
	files, err := read(path)
	if err != nil {
		return nil, err
	}
	d, err := parseAll(ctx, files, true)
	if err != nil {
		return nil, err
	}
	named := index(d)
	for _, k := range []Kind{Users, Permissions, TopicPermissions} {
		delete(named, k)
	}
	return func(entity meta.Entity) bool {
		i := itemOf(entity)
		return i != nil && named[i.kind()][i.id()] != nil
	}, nil
}

// LinksWithCertificates returns at least the values of those shovels and upstreams in a file that name
// a certificate, but none that is marked as disabled or as a tenant's. Load reports a file's mistakes.
func LinksWithCertificates(path string) (values [][]byte) {
	files, _ := read(path)
	mayHave := func(f File) bool { // a NUL means UTF-16
		return bytes.Contains(f.Data, []byte("certfile")) || bytes.IndexByte(f.Data, 0) >= 0
	}
	if !slices.ContainsFunc(files, mayHave) {
		return nil // a large file is not parsed twice at each start
	}
	d, err := parseAll(context.Background(), files, true)
	if err != nil {
		return nil
	}
	for _, i := range d.items[Parameters] {
		p := i.(*parameter)
		if (p.Component == "shovel" || p.Component == "federation-upstream") && p.restriction == (restriction{}) {
			values = append(values, p.Value)
		}
	}
	return values
}

// DefinesNothing reports whether a file is valid but has no objects, like an error message in JSON.
func DefinesNothing(ctx context.Context, path string) bool {
	files, unread := read(path)
	d, err := parseAll(ctx, files, false)
	if unread != nil || err != nil {
		return false
	}
	for _, items := range d.items {
		if len(items) > 0 {
			return false
		}
	}
	return true
}

// read returns a file, or those in a directory, sorted by name. Of a directory with *.json files it
// takes only these, because nodes have always ignored whatever else is there.
func read(path string) ([]File, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, plainError(err)
	}
	names := []string{path}
	if info.IsDir() {
		if names, err = folder.Match(path, "*.json"); err != nil {
			return nil, plainError(err)
		}
	}
	if len(names) == 0 {
		files, err := ReadDirectory(path, maxFile)
		if err == nil && len(files) == 0 {
			err = errors.New("the directory has no file that ends in .json, .yaml or .yml")
		}
		return files, err
	}
	var files []File
	total := int64(0)
	for _, name := range names {
		info, err := os.Stat(name)
		if err != nil {
			return nil, plainError(err)
		}
		if total += info.Size(); total > maxFile {
			return nil, fmt.Errorf("more than %d bytes", maxFile)
		}
		data, err := os.ReadFile(name)
		if err != nil {
			return nil, plainError(err)
		}
		files = append(files, File{name, data})
	}
	return files, nil
}

// unreadYAML warns of the YAML files in a directory that read has passed over.
func unreadYAML(path string, files []File) (warnings []*Problem) {
	names, _ := folder.Match(path, "*") // none if path is a file
	for _, name := range names {
		if hasEnding(name, yamlEndings...) && !slices.ContainsFunc(files, func(f File) bool { return f.Name == name }) {
			warnings = append(warnings, &Problem{Position: Position{File: name}, Text: "not loaded: it is hidden, or the directory has *.json files"})
		}
	}
	return warnings
}

// plainError drops the path from an error, because the Problem already shows it.
func plainError(err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok {
		return fmt.Errorf("cannot be read: %w", path.Err)
	}
	return err
}

// digestOf hashes the contents of files, but not their names.
func digestOf(files []File) string {
	h := sha256.New()
	for _, f := range files {
		sum := sha256.Sum256(f.Data)
		h.Write(sum[:])
	}
	return hex.EncodeToString(h.Sum(nil))
}

// parseAll parses the files of a node's configuration.
func parseAll(ctx context.Context, files []File, skipInvalid bool) (*Definitions, error) {
	return reading{skip: skipInvalid, isYAML: File.isNamedYAML}.parse(ctx, files)
}

// User returns the tags of a user; ok is false if d does not define it.
func (d *Definitions) User(name string) (tags []string, ok bool) {
	for _, i := range d.items[Users] {
		if u := i.(*user); u.Name == name {
			return slices.Clone(u.Tags), true
		}
	}
	return nil, false
}

// Administrators returns the names of the users with the tag administrator.
func (d *Definitions) Administrators() (names []string) {
	for _, i := range d.items[Users] {
		if u := i.(*user); slices.Contains(u.Tags, administrator) {
			names = append(names, u.Name)
		}
	}
	return names
}

// Check validates a file or directory without a cluster. The error is an [Errors].
func Check(path string, likeRabbitMQ bool) error {
	files, err := read(path)
	if err != nil {
		return Errors{{Position: Position{File: path}, Text: err.Error()}}
	}
	ctx := context.WithValue(context.Background(), targetKey{}, target{likeRabbitMQ: likeRabbitMQ})
	d, err := parseAll(ctx, files, false)
	if err == nil && d.detached {
		err = errDetached(path)
	}
	return err
}

func errDetached(path string) Errors {
	return Errors{{Position: Position{File: path}, Text: "definitions of one vhost; want those of a cluster, in which each names its vhost"}}
}
