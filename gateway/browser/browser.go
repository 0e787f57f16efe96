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
	"net/url"
	"path"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/gateway/download"
	"github.com/shardy-network/orchestrator/gateway/mirror"
	"github.com/shardy-network/orchestrator/gateway/ownrecord"
)

// ErrUnknown means that the orchestrator has no record of a worker, or does not keep records.
var ErrUnknown = ownrecord.ErrUnknown

// Record counts a worker's results by outcome. Ringers count like other tasks, so that the worker
// cannot identify them.
type Record struct {
	Agreed       uint64 `json:"agreed"`
	Contradicted uint64 `json:"contradicted"`
	Refused      uint64 `json:"refused"`
	Lost         uint64 `json:"lost"`
}

// Config configures the page. Style and Mark are required.
type Config struct {
	// Style is the dashboard's style sheet, and Mark is its logo in SVG format.
	Style, Mark []byte
	// Record looks up a worker by its public key. It returns ErrUnknown if there is no such worker.
	// If it is nil, the caller must serve RecordPath.
	Record func(ctx context.Context, key []byte) (Record, error)
	// Mirrors lists the base URLs of the mirrors from which the page may download.
	Mirrors []string
	// OperatorName and OperatorDescription say for whom the tab computes.
	OperatorName, OperatorDescription string
	// OperatorSite is the URL of the project's own site, if any.
	OperatorSite string
	// IsPublic reports whether / shows the project to strangers, so that the page should link to it.
	IsPublic func() bool
	// HasLeaderboard reports whether the page should link to the leaderboard.
	HasLeaderboard func() bool
	// Release, if it is not nil, has the native workers that the page offers.
	Release *download.WorkerRelease
}

// ErrConfig is wrapped by the errors that New returns.
var ErrConfig = errors.New("browser: bad configuration")

//go:embed static
var static embed.FS

// staticFile returns an embedded file. It panics if the file is missing, which would be a build
// error.
func staticFile(name string) []byte {
	data, err := static.ReadFile("static/" + name)
	if err != nil {
		panic(err)
	}
	return data
}

// Thread returns the script of the Web Workers that run modules on the CPU and kernels on the GPU.
func Thread() []byte { return staticFile("thread.js") }

// Path is the URL path of the page. All of its resources are below this path.
const Path = "/join"

// RecordPath is the URL path at which a worker can fetch its [Record].
const RecordPath = Path + "/record"

// Page is the http.Handler for Path and the paths below it.
type Page struct {
	cfg        Config
	policy     string // pagePolicy with the mirrors
	mux        *http.ServeMux
	html       *template.Template
	addSamples func()          // adds the GPU self-test samples on the first request; they are slow to generate
	files      map[string]file // by name below Path
	urls       urls
}

// file is an immutable resource with its Content-Security-Policy.
type file struct {
	contentType, policy string
	plain, gzipped      []byte
}

// urls holds the URLs of the page's resources.
type urls struct{ Mark, Style, Own, Script, Thread, Samples string }

// These Content-Security-Policies let the page connect only to this orchestrator, and its Web
// Workers to no host at all.
const (
	pagePolicy = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; worker-src 'self'; style-src 'self'; img-src 'self'; " +
		"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
	threadPolicy = "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'"
)

// policyWith returns a pagePolicy that also permits downloads from the mirrors.
func policyWith(mirrors []string) string {
	sources := []string{"connect-src 'self'"}
	for _, base := range mirrors {
		sources = append(sources, base+mirror.Path)
	}
	return strings.Replace(pagePolicy, sources[0], strings.Join(sources, " "), 1)
}

// New returns the handler for the page.
func New(cfg Config) (*Page, error) {
	if len(cfg.Style) == 0 || len(cfg.Mark) == 0 {
		return nil, fmt.Errorf("%w: Style and Mark are required", ErrConfig)
	}
	if err := mirror.Check(cfg.Mirrors); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	p := &Page{cfg: cfg, policy: policyWith(cfg.Mirrors), mux: http.NewServeMux(), files: map[string]file{}}
	const script, style = "text/javascript; charset=utf-8", "text/css; charset=utf-8"
	p.urls = urls{
		Mark:  p.add("mark.svg", "image/svg+xml", pagePolicy, cfg.Mark),
		Style: p.add("style.css", style, pagePolicy, cfg.Style),
		Own:   p.add("join.css", style, pagePolicy, staticFile("join.css")),
		Script: p.add("page.js", script, pagePolicy,
			staticFile("page.js")),
		Thread: p.add("thread.js", script, threadPolicy, staticFile("thread.js")),
	}
	p.addSamples = sync.OnceFunc(func() {
		p.urls.Samples = p.add("samples.bin", "application/octet-stream", pagePolicy, packedSamples())
	})
	var err error
	p.html, err = template.New("join").Parse(string(staticFile("join.html")))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	p.mux.HandleFunc("GET "+Path, p.servePage)
	p.mux.HandleFunc("GET "+Path+"/{$}", redirectToPage)
	if cfg.Record != nil {
		p.mux.Handle("GET "+RecordPath, ownrecord.Handler(nil, p.findRecord))
	}
	if cfg.Release != nil {
		p.mux.Handle("GET "+download.WorkerPath, cfg.Release)
	}
	p.mux.HandleFunc("GET "+Path+"/{file}", p.serveFile)
	return p, nil
}

// add registers a file under a name that contains its hash, and returns its URL path.
func (p *Page) add(name, contentType, policy string, data []byte) string {
	sum := sha256.Sum256(data)
	ext := path.Ext(name)
	name = strings.TrimSuffix(name, ext) + "." + hex.EncodeToString(sum[:8]) + ext
	p.files[name] = file{contentType: contentType, policy: policy, plain: data, gzipped: compress(data)}
	return Path + "/" + name
}

func compress(data []byte) []byte {
	var b bytes.Buffer
	w, _ := gzip.NewWriterLevel(&b, gzip.BestCompression) // fails only for an invalid level
	_, _ = w.Write(data)                                  // writes to memory cannot fail
	_ = w.Close()
	return b.Bytes()
}

// ServeHTTP serves the page, one of its resources, or a worker's record.
func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.addSamples()
	h := w.Header()
	h.Set("Content-Security-Policy", p.policy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(), microphone=(), geolocation=()")
	h.Set("Cache-Control", "no-store")
	p.mux.ServeHTTP(w, r)
}

// redirectToPage answers the page's address with a trailing slash, as people often type it.
func redirectToPage(w http.ResponseWriter, r *http.Request) {
	page := url.URL{Path: Path, RawQuery: r.URL.RawQuery}
	http.Redirect(w, r, page.String(), http.StatusMovedPermanently)
}

func (p *Page) servePage(w http.ResponseWriter, r *http.Request) {
	view := struct {
		urls
		Theme, Scheme         string
		Operator, Description string
		Site                  string
		Leaderboard, Public   bool
		Offers                []download.WorkerOffer
	}{urls: p.urls, Theme: "auto", Scheme: "light dark"}
	view.Operator = p.cfg.OperatorName
	view.Description = p.cfg.OperatorDescription
	view.Site = p.cfg.OperatorSite
	view.Public = p.cfg.IsPublic != nil && p.cfg.IsPublic()
	view.Leaderboard = p.cfg.HasLeaderboard != nil && p.cfg.HasLeaderboard()
	if p.cfg.Release != nil {
		view.Offers = p.cfg.Release.Offers(r)
	}
	// Use the theme that the user chose on the dashboard.
	if c, err := r.Cookie("shardy_theme"); err == nil && (c.Value == "light" || c.Value == "dark") {
		view.Theme = c.Value
		view.Scheme = c.Value
	}
	var b bytes.Buffer
	if err := p.html.Execute(&b, view); err != nil {
		http.Error(w, "cannot render the page", http.StatusInternalServerError)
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
	_, _ = w.Write(data) // fails only if the client has disconnected
}
