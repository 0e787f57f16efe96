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

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

//go:embed templates
var templateFiles embed.FS

// templateData is the value that every page template is executed with.
type templateData struct {
	Title      string
	Nav        string // name of the highlighted navigation entry
	Viewer     Viewer // Name is empty when only the live block is rendered
	NoAuth     bool   // no tokens are configured, so there is no login
	HasActions bool   // the dashboard is not read-only
	Theme      string // "auto", "light" or "dark"
	Path       string // path and query of this page
	Flash      *flash
	LiveURL    string // URL of the update stream; empty if the page is not live
	Now        time.Time
	Node       string
	Version    string
	Ledger     bool   // whether there is a ledger
	Tenants    bool   // whether there are pages for tenants
	Mesh       bool   // whether there is a mesh
	Cluster    bool   // whether there is a cluster
	Pools      bool   // whether there are pool pages
	Join       string // see Deps.Join
	Tokens     bool   // whether there is a page for tokens
	// Rebuilding reports that the read model is being rebuilt from the log and is still incomplete.
	Rebuilding bool
	View       any
}

// May reports whether to offer the viewer an action that requires the named role.
func (f templateData) May(role string) bool { return f.HasActions && f.Viewer.Can(role) }

// navGroup is a titled section of the navigation.
type navGroup struct {
	Title   string
	Entries []navEntry
}

// Groups returns the navigation entries that are available to this viewer.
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
	case featureTenants:
		return f.Tenants
	case featureMesh:
		return f.Mesh
	case featureCluster:
		return f.Cluster
	case featureTokens:
		return f.Tokens && f.Viewer.mayAct(access.Admin)
	case featurePools:
		return f.Pools
	case featureJoin:
		return f.Join != ""
	}
	return true
}

// pageTemplate is a page with its lazily parsed templates.
type pageTemplate struct {
	page      page
	templates func() (*template.Template, error)
}

type layoutTemplates struct {
	layout *template.Template
}

func loadTemplates(a *assets) (layoutTemplates, error) {
	t := template.New("layout").Funcs(template.FuncMap{
		"asset":     a.URL,
		"now":       time.Now,
		"ago":       formatRelative,
		"timestamp": formatTime,
		"duration":  formatDuration,
		"bytes":     formatBytes,
		"count":     formatAnyCount,
		"rate":      formatRate,
		"gflops":    formatGFLOPS,
		"short":     shortID,
		"shorthex":  shortKey,
		"sanitize":  sanitize,
		"clip": func(n int, s string) string {
			return phrase.Clip(sanitize(s), n)
		},
		"words":    identifierWords,
		"iso":      func(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) },
		"micros":   time.UnixMicro,
		"badge":    func(t, s string) badge { return badge{Tone: tone(t), Text: s} },
		"when":     timeCell,
		"job":      linkJob,
		"pipeline": linkPipeline,
		"worker":   linkWorker,
		"stream":   linkStream,
	})
	t, err := t.ParseFS(templateFiles,
		"templates/layout.html", "templates/partials.html", "templates/work.html", "templates/evidence.html")
	return layoutTemplates{t}, err
}

// forPage returns the template of p. The page's file is parsed into a copy of the layout on first
// use, because all pages together would occupy megabytes of small objects that every garbage
// collection would scan.
func (t layoutTemplates) forPage(p page) *pageTemplate {
	return &pageTemplate{page: p, templates: sync.OnceValues(func() (*template.Template, error) {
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
	log     Log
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
			Tokens:  deps.Tokens != nil,
			Pools:   deps.Pools != nil,
			Tenants: deps.Tenants != nil,
		},
		model: deps.Model, log: deps.Log, assets: assets, layout: layout,
		bare: map[string]*pageTemplate{
			"login": layout.forPage(page{name: "login"}),
			"error": layout.forPage(page{name: "error"}),
		},
		cookies: cookies, flash: newFlashStore(deps.LoginKey, cookies), logger: deps.Logger,
	}, nil
}

// baseData returns the template data that whole pages and live fragments have in common.
func (rd *renderer) baseData(p page, v Viewer, path string, now time.Time) templateData {
	f := rd.site
	f.Title = p.title
	f.Nav = p.nav
	f.Viewer = v
	f.Path = path
	f.Now = now
	f.Rebuilding = rd.model.Rebuilding()
	return f
}

// pageData returns the template data for a whole page, without its View. It consumes the one-time
// message in the request's flash cookie, if there is one.
func (rd *renderer) pageData(w http.ResponseWriter, r *http.Request, p page) templateData {
	f := rd.baseData(p, identityFrom(r.Context()).Viewer, r.URL.RequestURI(), time.Now())
	if c, err := r.Cookie(themeCookie); err == nil {
		f.Theme = parseTheme(c.Value)
	}
	f.Flash = rd.flash.pop(w, r)
	return f
}

// send renders a whole page into a buffer and then writes it, so a template error leaves the
// response untouched.
func (rd *renderer) send(w http.ResponseWriter, status int, s *pageTemplate, f templateData) error {
	var b bytes.Buffer
	if err := s.execute(&b, "layout", f); err != nil {
		return fmt.Errorf("page %s: %w", s.page.name, err)
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write(b.Bytes()) // a failure means that the client has disconnected
	return nil
}

// renderBare responds with a page that requires no permission: the login page or an error page.
func (rd *renderer) renderBare(w http.ResponseWriter, r *http.Request, status int, name, title string, view any) {
	f := rd.pageData(w, r, page{name: name, title: title})
	if name == "error" && f.Viewer.Role > 0 {
		f.Nav = "none" // show the navigation without a highlighted entry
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

// setTheme stores the chosen theme in a cookie. It serves browsers without JavaScript; app.js sets
// the cookie directly.
func (rd *renderer) setTheme(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, 16<<10)
	if err := r.ParseForm(); err != nil {
		rd.fail(w, r, badRequest("the form could not be parsed"))
		return
	}
	rd.cookies.set(w, r, themeCookie, parseTheme(r.PostForm.Get("theme")), 365*24*time.Hour, true)
	http.Redirect(w, r, localPath(r.PostForm.Get("next")), http.StatusSeeOther)
}

// parseTheme returns s if it is "light" or "dark". Otherwise it returns "auto", which follows the
// system setting.
func parseTheme(s string) string {
	if s == "light" || s == "dark" {
		return s
	}
	return "auto"
}
