// Package page embeds the management page, a static browser application, for admin/http to serve.
// The page talks to the broker only through the HTTP management API.
//
// The source is in app. Vite builds it into dist, which is committed so that building the broker
// needs only Go. To rebuild it:
//
//	cd app && npm ci && npm run build
package page

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"io/fs"
	nethttp "net/http"
	"path"
	"strings"
	"sync"
	"time"
)

//go:embed dist
var dist embed.FS

type file struct {
	kind         string // MIME type
	tag          string // changes with the contents
	plain, small []byte // the contents, and the same compressed
}

// files are the files by their paths. The first call compresses them.
var files = sync.OnceValue(func() map[string]*file {
	all := make(map[string]*file)
	entries, err := fs.ReadDir(dist, "dist")
	if err != nil {
		panic(err) // unreachable: the files are embedded
	}
	for _, e := range entries {
		text, err := dist.ReadFile("dist/" + e.Name())
		if err != nil {
			panic(err)
		}
		sum := sha256.Sum256(text)
		f := &file{kind: types[path.Ext(e.Name())], tag: base64.RawURLEncoding.EncodeToString(sum[:12]), plain: text}
		var b bytes.Buffer
		z, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is valid
		_, _ = z.Write(text)                                  // a bytes.Buffer cannot fail
		_ = z.Close()
		f.small = b.Bytes()
		all["/"+e.Name()] = f
	}
	all["/"] = all["/index.html"]
	return all
})

// types are named here because those of package mime depend on the machine.
var types = map[string]string{".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8",
	".svg": "image/svg+xml"}

// policy confines the page to its own files and node, in case a name is ever injected as markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; " +
	"frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Paths returns the paths that Handler serves.
func Paths() []string {
	list := []string{"/{$}"}
	entries, _ := fs.ReadDir(dist, "dist") // embedded, so it cannot fail
	for _, e := range entries {
		list = append(list, "/"+e.Name())
	}
	return list
}

// Handler serves the page.
func Handler() nethttp.Handler {
	return nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		f := files()[r.URL.Path]
		if f == nil {
			nethttp.NotFound(w, r)
			return
		}
		h := w.Header()
		h.Set("Content-Type", f.kind)
		h.Add("Content-Security-Policy", policy) // browsers also enforce one from http.headers
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-cache") // always revalidate
		h.Set("Vary", "Accept-Encoding")
		text, tag := f.plain, f.tag
		if acceptsGzip(r) {
			h.Set("Content-Encoding", "gzip")
			text, tag = f.small, f.tag+"-gzip"
		}
		h.Set("ETag", `"`+tag+`"`)
		nethttp.ServeContent(w, r, "", time.Time{}, bytes.NewReader(text))
	})
}

func acceptsGzip(r *nethttp.Request) bool {
	for part := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		name, quality, _ := strings.Cut(strings.TrimSpace(part), ";")
		if name == "gzip" && strings.TrimSpace(quality) != "q=0" {
			return true
		}
	}
	return false
}
