package link

import (
	"path/filepath"
	"slices"
	"sync"

	"github.com/brokerd/brokerd/cluster/meta"
)

// TLSFiles are the parameters of a URI that name a certificate or a key, and AllFiles all that name a
// file.
var (
	TLSFiles = []string{"cacertfile", "certfile", "keyfile"}
	AllFiles = append(slices.Clip(TLSFiles), "password_file")
)

// Files are those that the node's own configuration names, which links may use although they lie
// outside links.secrets_dir. Each is good only for its parameter, so that a key cannot be sent as a
// password. The methods may be called concurrently.
type Files struct {
	named sync.Map // a set of namedFile
}

type namedFile struct{ parameter, path string }

// Add allows a file for a parameter. It ignores an empty path.
func (f *Files) Add(parameter, path string) {
	if absolute, err := filepath.Abs(path); err == nil && path != "" {
		f.named.Store(namedFile{parameter, absolute}, true)
	}
}

// AddLink allows the files that the definition of a shovel or an upstream names by the parameters.
func (f *Files) AddLink(definition []byte, parameters []string) {
	for _, u := range urisOf(definition) {
		for _, parameter := range parameters {
			if path := u.query.Get(parameter); filepath.IsAbs(path) { // any other is in links.secrets_dir
				f.Add(parameter, path)
			}
		}
	}
}

// allow reports whether an author may use a clean path. Only authorities are for everybody, because
// the other files are logins. f may be nil.
func (f *Files) allow(a meta.Author, parameter, path string) bool {
	if f == nil || (!a.Administrator && parameter != "cacertfile") {
		return false
	}
	_, ok := f.named.Load(namedFile{parameter, path})
	return ok
}

// urisOf returns the valid URIs in the definition of a shovel or an upstream.
func urisOf(definition []byte) []URI {
	f := ReadFields("", definition)
	return slices.Concat(f.URIs("src-uri"), f.URIs("dest-uri"), f.URIs("uri"))
}
