// Package fleetpage serves the public page with the fleet's totals and its leaderboard, and the same data as JSON.
//
// Callers are anonymous, so no request can choose what is computed. All receive the same bytes, which are prepared at
// most once in MaxAge.
package fleetpage

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/shardy-network/orchestrator/projections/x/contributions"
)

// Path is the URL path of the page. Its resources and the JSON are below it.
const Path = "/leaderboard"

// MaxAge is the time for which figures are served again.
const MaxAge = 5 * time.Second

const loadTimeout = 5 * time.Second

const policy = "default-src 'none'; style-src 'self'; img-src 'self'; base-uri 'none'; form-action 'none'; " +
	"frame-ancestors 'none'"

var (
	//go:embed page.html
	pageSource string
	//go:embed page.css
	pageStyle []byte
)

// Figures are the content of the page.
type Figures struct {
	Operator    string `json:"operator_name"`
	Description string `json:"operator_description"`
	Connected   int64  `json:"connected_workers"`
	*contributions.Board
}

// Config configures the page.
type Config struct {
	Style, Mark []byte // the dashboard's style sheet, and its logo in SVG format
	JoinPath    string // the page at which a browser becomes a worker; empty if there is none
	// Load returns the current figures. It MUST fail while they are incomplete.
	Load func(context.Context) (Figures, error)
}

// A Page is the handler for Path and the paths below it.
type Page struct {
	cfg   Config
	html  *template.Template
	style []byte

	mu      sync.Mutex // guards the fields below, and is held while they are prepared
	cached  rendering
	err     error
	expires time.Time
}

type rendering struct {
	board      *contributions.Board
	html, json []byte
}

// New returns the page.
func New(cfg Config) *Page {
	funcs := template.FuncMap{
		"count": func(n uint64) string { return humanize.Comma(int64(n)) },
		"fuel":  func(n float64) string { return humanize.SIWithDigits(n, 2, "") },
	}
	return &Page{
		cfg:   cfg,
		html:  template.Must(template.New("page").Funcs(funcs).Parse(pageSource)),
		style: slices.Concat(cfg.Style, pageStyle),
	}
}

// Board returns the counts that the page shows.
func (p *Page) Board() (*contributions.Board, error) {
	current, err := p.current()
	return current.board, err
}

func (p *Page) current() (rendering, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !time.Now().Before(p.expires) {
		p.cached, p.err = p.render()
		p.expires = time.Now().Add(MaxAge)
	}
	return p.cached, p.err
}

func (p *Page) render() (rendering, error) {
	// Other callers share the outcome, so it must not depend on the context of one request.
	ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
	defer cancel()
	figures, err := p.cfg.Load(ctx)
	if err != nil {
		return rendering{}, err
	}
	view := struct {
		Figures
		Path, JoinPath string
	}{Figures: figures, Path: Path, JoinPath: p.cfg.JoinPath}
	var html bytes.Buffer
	if err := p.html.Execute(&html, view); err != nil {
		return rendering{}, err
	}
	data, err := json.Marshal(figures)
	return rendering{board: figures.Board, html: html.Bytes(), json: data}, err
}

func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Security-Policy", policy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	switch r.URL.Path {
	case Path + "/style.css":
		send(w, "text/css; charset=utf-8", time.Hour, p.style)
	case Path + "/mark.svg":
		send(w, "image/svg+xml", time.Hour, p.cfg.Mark)
	case Path, Path + "/data.json":
		p.serveFigures(w, r)
	default:
		http.NotFound(w, r)
	}
}

func (p *Page) serveFigures(w http.ResponseWriter, r *http.Request) {
	current, err := p.current()
	switch {
	case err != nil:
		w.Header().Set("Retry-After", fmt.Sprint(MaxAge.Seconds()))
		http.Error(w, "the fleet's work is still being counted; try again later", http.StatusServiceUnavailable)
	case r.URL.Path == Path:
		send(w, "text/html; charset=utf-8", MaxAge, current.html)
	default:
		send(w, "application/json", MaxAge, current.json)
	}
}

func send(w http.ResponseWriter, contentType string, maxAge time.Duration, data []byte) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Cache-Control", fmt.Sprint("public, max-age=", maxAge.Seconds()))
	_, _ = w.Write(data) // fails only if the client has disconnected
}
