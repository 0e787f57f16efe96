package leaderboard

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
)

// This file serves the public pages: the project's page, the leaderboard, and the leaderboard's data as JSON.
//
// Callers are anonymous, so no request can choose what is computed. All receive the same bytes, which are prepared at
// most once in MaxAge.

// Path is the URL path of the leaderboard. Its resources and the JSON are below it.
const Path = "/leaderboard"

// ProjectPath is the URL path of the project's page, which is also served for /. Its resources are below it.
const ProjectPath = "/project"

// projectLeaders is the number of rows of the leaderboard on the project's page.
const projectLeaders = 10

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
	*Board
}

// Config configures the pages.
type Config struct {
	Style, Mark                 []byte // the dashboard's style sheet, and its logo in SVG format
	JoinPath                    string // the page at which a browser becomes a worker; empty if there is none
	Operator, Description, Site string
	OffersWorker                bool // whether JoinPath has downloads
	HasLeaderboard              bool // whether the project's page may show the fleet's figures
	// Runs returns the runs that anyone may see. It is nil if the project has no page.
	Runs func(context.Context) ([]Run, error)
	// Load returns the current figures, without the texts. It MUST fail while they are incomplete.
	Load func(context.Context) (Figures, error)
}

// A Page is the handler for /, and for Path, ProjectPath and the paths below them. Its caller decides which of them
// are public.
type Page struct {
	cfg   Config
	html  *template.Template
	style []byte

	mu      sync.Mutex // guards the fields below, and is held while they are prepared
	cached  rendering
	expires time.Time
}

type rendering struct {
	board      *Board
	html, json []byte
	err        error // the reason why the fields above are missing
	project    []byte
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
func (p *Page) Board() (*Board, error) {
	current := p.current()
	return current.board, current.err
}

func (p *Page) current() rendering {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !time.Now().Before(p.expires) {
		p.cached = p.render()
		p.expires = time.Now().Add(MaxAge)
	}
	return p.cached
}

// A view is the data of a template.
type view struct {
	Config
	Path      string   // of the page's resources
	Public    bool     // whether the project has a page
	Figures   *Figures // nil if they are private or incomplete
	Leaders   []Row
	Running   []Run
	RunsKnown bool
}

func (p *Page) render() rendering {
	// Other callers share the outcome, so it must not depend on the context of one request.
	ctx, cancel := context.WithTimeout(context.Background(), loadTimeout)
	defer cancel()
	v := view{Config: p.cfg, Path: Path, Public: p.cfg.Runs != nil}
	figures, err := p.cfg.Load(ctx)
	r := rendering{board: figures.Board, err: err}
	if err == nil {
		figures.Operator = p.cfg.Operator
		figures.Description = p.cfg.Description
		v.Figures = &figures
		v.Leaders = figures.Leaders
		r.html = p.execute("leaderboard", v)
		r.json, r.err = json.Marshal(figures)
	}
	if v.Public {
		r.project = p.renderProject(ctx, v)
	}
	return r
}

// renderProject omits the parts that cannot be loaded, because people can join without them.
func (p *Page) renderProject(ctx context.Context, v view) []byte {
	v.Path = ProjectPath
	v.Leaders = v.Leaders[:min(len(v.Leaders), projectLeaders)]
	if !p.cfg.HasLeaderboard {
		v.Figures = nil
	}
	runs, err := p.cfg.Runs(ctx)
	v.Running = runs
	v.RunsKnown = err == nil
	return p.execute("project", v)
}

func (p *Page) execute(name string, v view) []byte {
	var html bytes.Buffer
	if err := p.html.ExecuteTemplate(&html, name, v); err != nil {
		panic(err) // The template is embedded, and no value can make it fail.
	}
	return html.Bytes()
}

func (p *Page) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Security-Policy", policy)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	switch r.URL.Path {
	case Path + "/style.css", ProjectPath + "/style.css":
		send(w, "text/css; charset=utf-8", time.Hour, p.style)
	case Path + "/mark.svg", ProjectPath + "/mark.svg":
		send(w, "image/svg+xml", time.Hour, p.cfg.Mark)
	case "/", ProjectPath:
		// After a login, / is the dashboard, so no cache may keep this page.
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write(p.current().project) // fails only if the client has disconnected
	case Path, Path + "/data.json":
		p.serveFigures(w, r)
	default:
		http.NotFound(w, r)
	}
}

func (p *Page) serveFigures(w http.ResponseWriter, r *http.Request) {
	current := p.current()
	switch {
	case current.err != nil:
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
