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

func (d *Dashboard) modulePages() []page {
	return []page{{name: "modules", route: "/modules", title: "Modules", nav: "modules", live: true, view: d.modules}}
}

// moduleNames remembers which admitted modules were made from bytes that have a name.
type moduleNames struct {
	mu     sync.Mutex
	looked time.Time
	byHash map[string]string // SHA-256 of the admitted bytes
}

// nameOf is a module's name, if the log says that it was made from bytes that have one; otherwise "".
func (d *Dashboard) nameOf(ctx context.Context, module []byte) string {
	if len(d.deps.ModuleNames) == 0 || len(module) == 0 {
		return ""
	}
	n := &d.named
	n.mu.Lock()
	defer n.mu.Unlock()
	if name, ok := n.byHash[string(module)]; ok || time.Since(n.looked) < time.Second {
		return name
	}
	n.looked = time.Now()
	if n.byHash == nil {
		n.byHash = map[string]string{}
	}
	for original, name := range d.deps.ModuleNames {
		m, err := d.deps.Model.Module(ctx, original[:])
		if err != nil && !errors.Is(err, readmodel.ErrNotFound) {
			return "" // the page shows the hash
		}
		n.byHash[string(original[:])] = name
		if admitted := m.Admitted.GetName(); len(admitted) > 0 {
			n.byHash[string(admitted)] = name
		}
	}
	return n.byHash[string(module)]
}

// moduleCell shows a module by its name, or else by its hash, and leads to its jobs.
func (d *Dashboard) moduleCell(ctx context.Context, module []byte) cell {
	c := hexCell(module, withQuery(linkJobs(), "module", hex.EncodeToString(module)))
	if len(module) == 0 {
		return emptyCell()
	}
	if name := d.nameOf(ctx, module); name != "" {
		c.Text, c.Mono = name, false
	}
	return c
}

// nameModule names the module that a list is narrowed to.
func (d *Dashboard) nameModule(ctx context.Context, f *filterForm, module []byte) {
	name := d.nameOf(ctx, module)
	for i := range f.Active {
		if name != "" && strings.HasPrefix(f.Active[i].Text, "module ") {
			f.Active[i].Text = "module " + name
		}
	}
}

// visibleModules returns a page of the modules that the viewer may see.
func (d *Dashboard) visibleModules(ctx context.Context, v Viewer, page readmodel.Page) ([]readmodel.Module, string, error) {
	if v.Staff() || d.deps.TenantModules == nil {
		return d.deps.Model.Modules(ctx, page)
	}
	owns, err := d.deps.TenantModules(ctx, v.Tenants)
	if err != nil {
		return nil, "", err
	}
	return readmodel.FilterPage(ctx, page, d.deps.Model.Modules, func(m readmodel.Module) bool { return owns(m.Admitted.GetName()) })
}

type modulesView struct {
	Modules table
	Pager   pager
}

func (d *Dashboard) modules(ctx context.Context, q *pageRequest) (any, error) {
	rows, next, err := d.visibleModules(ctx, q.Viewer, readmodel.Page{After: q.Query.Get("after")})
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
				continue // what somebody else tried is the staff's to see
			}
			name := hexCell(m.Original, "")
			if known := d.nameOf(ctx, m.Original); known != "" {
				name.Text, name.Mono = known, false
			}
			v.Modules.add(key, name, badgeCell(toneDead, "Rejected").withDetail(fmt.Sprintf("%s: %s", identifierWords(f.GetCode()), f.GetDetail())), emptyCell(), emptyCell(), at)
			continue
		}
		f := m.Admitted
		v.Modules.add(key, d.moduleCell(ctx, f.GetName()), badgeCell(toneVerified, "Admitted").withDetail(phrase.Of(f.GetClass())), bytesCell(f.GetMemoryBytes()), bytesCell(f.GetSize()), at)
	}
	return v, nil
}
