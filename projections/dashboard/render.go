package dashboard

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/projections/readmodel"
)

//go:embed templates
var templateFiles embed.FS

// frame is the dot of every template.
type templateData struct {
	Title      string
	Nav        string // entry that is lit
	Viewer     Viewer // without a name in live blocks
	NoAuth     bool   // there are no tokens, so that nobody logs in
	HasActions bool   // there are actions
	Theme      string // auto, light, dark
	Path       string // of this page, with its query
	Flash      *flash
	LiveURL    string // empty: the page stays as it is
	Now        time.Time
	Node       string
	Version    string
	Ledger     bool   // there is one
	Mesh       bool   // there is one
	Cluster    bool   // there is one
	Join       string // where a browser becomes a worker; empty: nowhere
	// Rebuilding says that the read model is not complete yet.
	Rebuilding bool
	View       any
}

// May reports whether to offer an action that needs a role.
func (f templateData) May(role string) bool { return f.HasActions && f.Viewer.Can(role) }

// group is a part of the navigation.
type navGroup struct {
	Title   string
	Entries []navEntry
}

// Groups is the navigation for this viewer.
func (f templateData) Groups() []navGroup {
	var out []navGroup
	for _, g := range navigation {
		own := navGroup{Title: g.Title}
		for _, e := range g.Entries {
			if (!e.staff || f.Viewer.Staff()) && f.has(e.requires) {
				if e.requires == featureJoin {
					e.Href = f.Join
				}
				own.Entries = append(own.Entries, e)
			}
		}
		if len(own.Entries) > 0 {
			out = append(out, own)
		}
	}
	return out
}

func (f templateData) has(s feature) bool {
	switch s {
	case featureLedger:
		return f.Ledger
	case featureMesh:
		return f.Mesh
	case featureCluster:
		return f.Cluster
	case featureJoin:
		return f.Join != ""
	}
	return true
}

// screen is a page with its templates.
type pageTemplate struct {
	page      page
	templates func() (*template.Template, error)
}

type layoutTemplates struct {
	layout *template.Template
}

func loadTemplates(a *assets) (layoutTemplates, error) {
	t := template.New("layout").Funcs(template.FuncMap{
		"asset": a.URL, "now": time.Now,
		"ago": formatRelative, "timestamp": formatTime, "duration": formatDuration, "bytes": formatBytes, "count": formatAnyCount, "rate": formatRate, "gflops": formatGFLOPS,
		"short": shortID, "shorthex": shortKey, "sanitize": sanitize, "clip": func(n int, s string) string { return clip(sanitize(s), n) },
		"words": identifierWords, "iso": func(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) },
		"micros": time.UnixMicro,
		"badge":  func(t, s string) badge { return badge{tone(t), s} }, "when": timeCell,
		"job": linkJob, "pipeline": linkPipeline, "worker": linkWorker, "stream": linkStream,
	})
	t, err := t.ParseFS(templateFiles, "templates/layout.html", "templates/partials.html", "templates/work.html", "templates/evidence.html")
	return layoutTemplates{t}, err
}

// screen parses a page's own file over the layout when it is first shown. All pages together are megabytes of small objects,
// which every garbage collection would visit.
func (t layoutTemplates) forPage(p page) *pageTemplate {
	return &pageTemplate{p, sync.OnceValues(func() (*template.Template, error) {
		own, err := t.layout.Clone()
		if err != nil {
			return nil, err
		}
		return own.ParseFS(templateFiles, "templates/"+p.name+".html")
	})}
}

func (s *pageTemplate) execute(w io.Writer, name string, f templateData) error {
	t, err := s.templates()
	if err != nil {
		return err
	}
	return t.ExecuteTemplate(w, name, f)
}

// renderer renders whole pages and error pages.
type renderer struct {
	site    templateData // the fields that are the same for every request
	model   *readmodel.Model
	assets  *assets
	layout  layoutTemplates
	bare    map[string]*pageTemplate // the login and error pages, by name
	cookies cookieWriter
	flash   *flashStore
	logger  *slog.Logger
}

func newRenderer(deps Deps) (*renderer, error) {
	assets, err := loadAssets()
	if err != nil {
		return nil, err
	}
	layout, err := loadTemplates(assets)
	if err != nil {
		return nil, err
	}
	cookies := cookieWriter{secure: deps.Secure}
	return &renderer{
		site: templateData{
			NoAuth: deps.Access == nil, HasActions: deps.Actions != nil, Theme: "auto", Node: deps.Node, Version: deps.Version,
			Ledger: deps.Ledger != nil, Mesh: deps.Mesh != nil, Cluster: deps.Cluster != nil, Join: deps.Join,
		},
		model: deps.Model, assets: assets, layout: layout,
		bare:    map[string]*pageTemplate{"login": layout.forPage(page{name: "login"}), "error": layout.forPage(page{name: "error"})},
		cookies: cookies, flash: newFlashStore(deps.LoginKey, cookies), logger: deps.Logger,
	}, nil
}

// baseData returns the template data that whole pages and live fragments have in common.
func (rd *renderer) baseData(p page, v Viewer, path string, now time.Time) templateData {
	f := rd.site
	f.Title, f.Nav, f.Viewer, f.Path, f.Now, f.Rebuilding = p.title, p.nav, v, path, now, rd.model.Rebuilding()
	return f
}

// frame fills in what every page shows of the request.
func (rd *renderer) pageData(w http.ResponseWriter, r *http.Request, p page) templateData {
	f := rd.baseData(p, identityFrom(r.Context()).Viewer, r.URL.RequestURI(), time.Now())
	if c, err := r.Cookie(themeCookie); err == nil {
		f.Theme = parseTheme(c.Value)
	}
	f.Flash = rd.flash.pop(w, r)
	return f
}

// send renders a whole page, and only then begins the answer.
func (rd *renderer) send(w http.ResponseWriter, status int, s *pageTemplate, f templateData) error {
	var b bytes.Buffer
	if err := s.execute(&b, "layout", f); err != nil {
		return fmt.Errorf("page %s: %w", s.page.name, err)
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(b.Bytes()) // the reader is gone when this fails
	return nil
}

// renderBare answers with a page that needs no right: login, an error.
func (rd *renderer) renderBare(w http.ResponseWriter, r *http.Request, status int, name, title string, view any) {
	f := rd.pageData(w, r, page{name: name, title: title})
	if name == "error" && f.Viewer.Role > 0 {
		f.Nav = "none" // of its entries; the navigation is there
	}
	f.View = view
	if err := rd.send(w, status, rd.bare[name], f); err != nil {
		rd.logger.Error("dashboard page failed to render", "page", name, "error", err)
		http.Error(w, title, status)
	}
}

// renderLive renders the live block of a page.
func (s *pageTemplate) renderLive(f templateData) ([]byte, error) {
	var b bytes.Buffer
	if err := s.execute(&b, "live", f); err != nil {
		return nil, fmt.Errorf("page %s: %w", s.page.name, err)
	}
	return []byte(strings.TrimSpace(b.String())), nil
}

// theme remembers light or dark. It works without a script; app.js spares the trip.
func (rd *renderer) setTheme(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 16<<10)
	if err := r.ParseForm(); err != nil {
		rd.fail(w, r, badRequest("the form could not be parsed"))
		return
	}
	rd.cookies.set(w, r, themeCookie, parseTheme(r.PostForm.Get("theme")), 365*24*time.Hour, true)
	http.Redirect(w, r, localPath(r.PostForm.Get("next")), http.StatusSeeOther)
}

// themeOf returns one of the themes: "auto" follows the system.
func parseTheme(s string) string {
	if s == "light" || s == "dark" {
		return s
	}
	return "auto"
}
