package dashboard

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"slices"
	"strings"
)

//go:embed static
var staticFiles embed.FS

// Look returns the dashboard's style sheet and the product's logo, for pages that other packages
// serve.
func Look() (style, mark []byte) {
	return slices.Concat(mustRead("static/app.css"), mustRead("static/work.css")), mustRead("static/mark.svg")
}

func mustRead(name string) []byte {
	data, err := staticFiles.ReadFile(name)
	if err != nil {
		panic(err) // the file is embedded in the binary
	}
	return data
}

// asset is a static file. Its content never changes under the same URL.
type asset struct {
	data        []byte
	contentType string
	etag        string
}

// assets serves the static files. Each URL contains the hash of the file's content, so browsers may
// cache it indefinitely.
type assets struct {
	urls  map[string]string // keyed by file name
	files map[string]asset  // keyed by the path below /static/
}

func loadAssets() (*assets, error) {
	a := &assets{urls: map[string]string{}, files: map[string]asset{}}
	err := fs.WalkDir(staticFiles, "static", func(p string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		data, err := staticFiles.ReadFile(p)
		if err != nil {
			return err
		}
		name := strings.TrimPrefix(p, "static/")
		sum := sha256.Sum256(data)
		hash, ext := hex.EncodeToString(sum[:8]), path.Ext(name)
		kind := mime.TypeByExtension(ext)
		switch ext {
		case ".js":
			kind = "text/javascript; charset=utf-8"
		case ".css":
			kind = "text/css; charset=utf-8"
		case ".svg":
			kind = "image/svg+xml"
		case "":
			kind = "text/plain; charset=utf-8"
		}
		at := strings.TrimSuffix(name, ext) + "." + hash + ext
		a.urls[name] = "/static/" + at
		a.files[at] = asset{data, kind, `"` + hash + `"`}
		return nil
	})
	return a, err
}

// URL returns the URL of a static file. An unknown name is a bug in a template; it yields a broken
// URL, which the tests detect.
func (a *assets) URL(name string) string {
	if u, ok := a.urls[name]; ok {
		return u
	}
	return fmt.Sprintf("/static/missing/%s", name)
}

func (a *assets) serve(w http.ResponseWriter, r *http.Request) {
	f, ok := a.files[r.PathValue("file")]
	if !ok {
		http.NotFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Cache-Control", "public, max-age=31536000, immutable")
	h.Set("ETag", f.etag)
	h.Set("Content-Type", f.contentType)
	if r.Header.Get("If-None-Match") == f.etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	_, _ = w.Write(f.data) // a failure means that the client has disconnected
}
