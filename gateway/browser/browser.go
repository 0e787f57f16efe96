package browser

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"path"
	"strings"
	"sync"
)

// ErrUnknown means that an orchestrator has no record of a worker, or keeps none.
var ErrUnknown = errors.New("browser: no record of this worker")

// Record is what became of a worker's results. Ringers count like every other task: nobody learns which they were.
type Record struct {
	Agreed       uint64 `json:"agreed"`
	Contradicted uint64 `json:"contradicted"`
	Refused      uint64 `json:"refused"`
	Lost         uint64 `json:"lost"`
}

// Config of a page. Every field is needed.
type Config struct {
	// Style is the style sheet of the other pages of the product, Mark their picture (SVG).
	Style, Mark []byte
	// Record looks up a worker. It returns ErrUnknown for one that it does not know.
	Record func(ctx context.Context, key []byte) (Record, error)
}

// ErrConfig is what New wraps.
var ErrConfig = errors.New("browser: bad configuration")

//go:embed static
var static embed.FS

// own returns a file of this room. One that is missing is a mistake in the binary.
func staticFile(name string) []byte {
	data, err := static.ReadFile("static/" + name)
	if err != nil {
		panic(err)
	}
	return data
}

// Thread is the script of the threads that compute: modules, and kernels on the graphics card.
func Thread() []byte { return staticFile("thread.js") }

// Path is where the page is. Everything else of it lies below.
const Path = "/join"

// RecordPath is where a worker learns what became of its results.
const RecordPath = Path + "/record"

// Page is the http.Handler of Path and what lies below.
type Page struct {
	cfg        Config
	mux        *http.ServeMux
	html       *template.Template
	addSamples func()          // adds the samples before anybody asks: they take longer to make than all else
	files      map[string]file // by name below Path
	urls       urls
	lookups    chan struct{} // a slot for each look-up of a record at work
}

// file is what never changes under its name.
type file struct {
	contentType, policy string
	plain, gzipped      []byte // small: compressed
}

// urls are what the page refers to.
type urls struct{ Mark, Style, Own, Script, Thread, Samples string }

// The policies: the page speaks to this orchestrator only, its threads to nobody at all.
const (
	pagePolicy = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; worker-src 'self'; style-src 'self'; img-src 'self'; " +
		"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
	threadPolicy = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'"
)

const maxLookups = 16

// New returns the page.
func New(cfg Config) (*Page, error) {
	if len(cfg.Style) == 0 || len(cfg.Mark) == 0 || cfg.Record == nil {
		return nil, fmt.Errorf("%w: Style, Mark and Record are needed", ErrConfig)
	}
	p := &Page{cfg: cfg, mux: http.NewServeMux(), files: map[string]file{}, lookups: make(chan struct{}, maxLookups)}
	const script, style = "text/javascript; charset=utf-8", "text/css; charset=utf-8"
	p.urls = urls{
		Mark: p.add("mark.svg", "image/svg+xml", pagePolicy, cfg.Mark), Style: p.add("style.css", style, pagePolicy, cfg.Style),
		Own: p.add("join.css", style, pagePolicy, staticFile("join.css")), Script: p.add("page.js", script, pagePolicy, staticFile("page.js")),
		Thread: p.add("thread.js", script, threadPolicy, staticFile("thread.js")),
	}
	p.addSamples = sync.OnceFunc(func() { p.urls.Samples = p.add("samples.bin", "application/octet-stream", pagePolicy, packedSamples()) })
	var err error
	if p.html, err = template.New("join").Parse(string(staticFile("join.html"))); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	p.mux.HandleFunc("GET "+Path, p.servePage)
	p.mux.HandleFunc("GET "+RecordPath, p.serveRecord)
	p.mux.HandleFunc("GET "+Path+"/{file}", p.serveFile)
	return p, nil
}

// add keeps a file under a name with its hash, and returns where it is.
func (p *Page) add(name, contentType, policy string, data []byte) string {
	sum := sha256.Sum256(data)
	ext := path.Ext(name)
	name = strings.TrimSuffix(name, ext) + "." + hex.EncodeToString(sum[:8]) + ext
	p.files[name] = file{contentType: contentType, policy: policy, plain: data, gzipped: compress(data)}
	return Path + "/" + name
}

func compress(data []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // the level is one
	_, _ = w.Write(data)                                  // to memory
	_ = w.Close()
	return b.Bytes()
}

// ServeHTTP answers with the page, a file of it, or a worker's record.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.addSamples()
	h := w.Header()
	h.Set("Content-Security-Policy", pagePolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), microphone=(), geolocation=()")
	h.Set("Cache-Control", "no-store")
	p.mux.ServeHTTP(w, r)
}

func (p *Page) servePage(w http.ResponseWriter, r *http.Request) {
	view := struct {
		urls
		Theme, Scheme string
	}{p.urls, "auto", "light dark"}
	if c, err := r.Cookie("shardy_theme"); err == nil && (c.Value == "light" || c.Value == "dark") { // as chosen on the dashboard
		view.Theme, view.Scheme = c.Value, c.Value
	}
	var b bytes.Buffer
	if err := p.html.Execute(&b, view); err != nil {
		http.Error(w, "the page cannot be built", http.StatusInternalServerError)
		return
	}
	send(w, r, file{contentType: "text/html; charset=utf-8", plain: b.Bytes(), gzipped: compress(b.Bytes())})
}

func (p *Page) serveFile(w http.ResponseWriter, r *http.Request) {
	f, ok := p.files[r.PathValue("file")]
	if !ok {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Security-Policy", f.policy)
	w.Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	send(w, r, f)
}

func send(w http.ResponseWriter, r *http.Request, f file) {
	h := w.Header()
	h.Set("Content-Type", f.contentType)
	h.Set("Vary", "Accept-Encoding")
	data := f.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		data = f.gzipped
	}
	_, _ = w.Write(data) // the reader is gone when this fails
}
