package dashboard

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/projections/readmodel"
)

// modulePages serves the module list.
type modulePages struct {
	modules *moduleCatalog
}

func (pg *modulePages) routes() routeSet {
	return routeSet{
		pages: []page{
			{name: "modules", route: "/modules", title: "Modules", nav: "modules", live: true, view: pg.list},
		},
	}
}

// moduleCatalog lists modules and resolves their display names, which come from Deps.ModuleNames.
// It caches the names by module hash.
type moduleCatalog struct {
	model         *readmodel.Model
	names         map[[32]byte]string                                                         // see Deps.ModuleNames
	tenantModules func(ctx context.Context, tenants []string) (func(name []byte) bool, error) // may be nil

	mu        sync.Mutex
	refreshed time.Time
	byHash    map[string]string // names, keyed by the SHA-256 of the admitted or original bytes
}

// nameOf returns a module's name if Deps.ModuleNames lists the hash of its uploaded bytes, and ""
// otherwise. A cache miss queries the read model at most once per second.
func (mc *moduleCatalog) nameOf(ctx context.Context, module []byte) string {
	if len(mc.names) == 0 || len(module) == 0 {
		return ""
	}
	mc.mu.Lock()
	defer mc.mu.Unlock()
	if name, ok := mc.byHash[string(module)]; ok || time.Since(mc.refreshed) < time.Second {
		return name
	}
	mc.refreshed = time.Now()
	if mc.byHash == nil {
		mc.byHash = map[string]string{}
	}
	for original, name := range mc.names {
		m, err := mc.model.Module(ctx, original[:])
		if err != nil && !errors.Is(err, readmodel.ErrNotFound) {
			return "" // the page falls back to the hash
		}
		mc.byHash[string(original[:])] = name
		if admitted := m.Admitted.GetName(); len(admitted) > 0 {
			mc.byHash[string(admitted)] = name
		}
	}
	return mc.byHash[string(module)]
}

// cell displays a module by its name, or by its hash if it has none, and links to its jobs.
func (mc *moduleCatalog) cell(ctx context.Context, module []byte) cell {
	c := hexCell(module, withQuery(linkJobs(), "module", hex.EncodeToString(module)))
	if len(module) == 0 {
		return emptyCell()
	}
	if name := mc.nameOf(ctx, module); name != "" {
		c.Text, c.Mono = name, false
	}
	return c
}

// labelFilter replaces the hash in an active module filter with the module's name, if it has one.
func (mc *moduleCatalog) labelFilter(ctx context.Context, f *filterForm, module []byte) {
	name := mc.nameOf(ctx, module)
	for i := range f.Active {
		if name != "" && strings.HasPrefix(f.Active[i].Text, "module ") {
			f.Active[i].Text = "module " + name
		}
	}
}

// visible returns a page of the modules that the viewer may see.
func (mc *moduleCatalog) visible(ctx context.Context, v Viewer, page readmodel.Page) ([]readmodel.Module, string, error) {
	if v.Staff() || mc.tenantModules == nil {
		return mc.model.Modules(ctx, page)
	}
	owns, err := mc.tenantModules(ctx, v.Tenants)
	if err != nil {
		return nil, "", err
	}
	return readmodel.FilterPage(ctx, page, mc.model.Modules, func(m readmodel.Module) bool { return owns(m.Admitted.GetName()) })
}

type modulesView struct {
	Modules table
	Pager   pager
}

func (pg *modulePages) list(ctx context.Context, q *pageRequest) (any, error) {
	rows, next, err := pg.modules.visible(ctx, q.Viewer, readmodel.Page{After: q.Query.Get("after")})
	if err != nil {
		return nil, err
	}
	v := &modulesView{Pager: newPager(q, next), Modules: table{
		Caption: "Modules", Compact: true, Columns: columns("Module", "State", "Memory#~", "Size#~", "When~"),
		Empty: emptyState{Title: "No modules yet", Text: "A module is validated, instrumented for fuel metering and test-run before jobs can use it.", Command: "shardy module admit primes.wasm"},
	}}
	for _, m := range rows {
		key, at := hex.EncodeToString(m.Original), timeCell(m.At)
		if f := m.Refused; f != nil {
			if !q.Viewer.Staff() {
				continue // only staff see rejected modules, which may be another tenant's
			}
			name := hexCell(m.Original, "")
			if known := pg.modules.nameOf(ctx, m.Original); known != "" {
				name.Text, name.Mono = known, false
			}
			v.Modules.add(key, name, badgeCell(toneDead, "Rejected").withDetail(fmt.Sprintf("%s: %s", identifierWords(f.GetCode()), f.GetDetail())), emptyCell(), emptyCell(), at)
			continue
		}
		f := m.Admitted
		v.Modules.add(key, pg.modules.cell(ctx, f.GetName()), badgeCell(toneVerified, "Admitted").withDetail(phrase.Of(f.GetClass())), bytesCell(f.GetMemoryBytes()), bytesCell(f.GetSize()), at)
	}
	return v, nil
}
