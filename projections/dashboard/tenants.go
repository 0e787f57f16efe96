package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Tenants gives access to the API's TenantService. Viewers share the rendering of a live page, so the methods that read
// are given the tenants that the viewer may see, or nil for all, instead of its name. Errors are as for [Actions].
type Tenants interface {
	ListTenants(
		ctx context.Context, visible []string, req *operatorv1.ListTenantsRequest,
	) (*operatorv1.ListTenantsResponse, error)
	GetTenant(
		ctx context.Context, visible []string, req *operatorv1.GetTenantRequest,
	) (*operatorv1.GetTenantResponse, error)
	GetUsage(ctx context.Context, visible []string, req *operatorv1.GetUsageRequest) (*operatorv1.GetUsageResponse, error)
	ChangeTenant(ctx context.Context, by string, req *operatorv1.ChangeTenantRequest) error
	// WhyChunksWait describes the quota that holds back the tenant's pipelines, or returns "".
	WhyChunksWait(ctx context.Context, tenant string) string
}

// tenantPages serves the tenants' settings and usage.
type tenantPages struct {
	source Tenants // nil if there is none
}

// A tenant's name is a query parameter, because "." and ".." are valid names.
func linkTenant(name string) string { return "/tenants/show?name=" + url.QueryEscape(name) }

func (pg *tenantPages) routes() routeSet {
	if pg.source == nil {
		return routeSet{}
	}
	return routeSet{
		pages: []page{
			{name: "tenants", route: "/tenants", title: "Tenants", nav: "tenants", every: 2 * time.Second, view: pg.list},
			{name: "tenant", route: "/tenants/show", title: "Tenant", nav: "tenants", every: 2 * time.Second, view: pg.show},
		},
		actions: []action{{route: "/tenants/settings", roles: access.Admin, do: pg.change}},
		raws:    []rawRoute{{route: "/tenants/usage.csv", serve: pg.download}},
	}
}

type tenantsView struct {
	Tenants  table
	Pager    pager
	Defaults string // the link to the default settings
	Report   reportForm
}

// reportForm holds the initial values of the form that downloads a usage report.
type reportForm struct{ Tenant, From, To string }

func newReportForm(q *pageRequest, name string) reportForm {
	now := q.Now.UTC()
	return reportForm{
		Tenant: name,
		From:   now.AddDate(0, 0, 1-now.Day()).Format(time.DateOnly),
		To:     now.Format(time.DateOnly),
	}
}

func (pg *tenantPages) list(ctx context.Context, q *pageRequest) (any, error) {
	res, err := pg.source.ListTenants(ctx, q.Viewer.Tenants,
		&operatorv1.ListTenantsRequest{PageToken: q.Query.Get("after")})
	if err != nil {
		return nil, err
	}
	v := &tenantsView{
		Pager:    newPager(q, res.NextPageToken),
		Defaults: linkTenant(tenant.Defaults),
		Report:   newReportForm(q, ""),
		Tenants: table{
			Caption: "Tenants", Columns: columns("Tenant", "State", "Weight#", "Stored#", "Open jobs#", "Fuel today#", "Pool"),
			Empty: emptyState{
				Title: "No tenants yet", Text: "A tenant appears when it has had a job or has settings.",
				Command: "shardy tenant set acme --weight 2 --reason 'new customer'",
			},
		},
	}
	for _, t := range res.Tenants {
		stored, jobs, fuel := quotaCells(t)
		v.Tenants.add(domID(t.Name), linkCell(t.Name, linkTenant(t.Name)), tenantBadge(t), countCell(t.Settings.GetWeight()),
			stored, jobs, fuel, textCell(t.Settings.GetPool()))
	}
	return v, nil
}

func tenantBadge(t *operatorv1.Tenant) cell {
	if t.Waiting != "" {
		return badgeCell(toneMismatch, "at a quota")
	}
	return badgeCell(toneVerified, "within its quotas")
}

// quotaCells displays a tenant's use, each figure with its quota if it has one.
func quotaCells(t *operatorv1.Tenant) (stored, jobs, fuel cell) {
	of := func(used, limit uint64, display func(uint64) cell) cell {
		if limit == 0 {
			return display(used)
		}
		return display(used).withDetail(fmt.Sprintf("%.0f%% of %s", 100*float64(used)/float64(limit), display(limit).Text))
	}
	s := t.Settings
	return of(t.StoredBytes, s.GetMaxStoredBytes(), bytesCell), of(t.OpenJobs, s.GetMaxOpenJobs(),
		countCell), of(t.FuelToday, s.GetMaxFuelPerDay(), countCell)
}

type tenantView struct {
	name, Waiting string
	IsDefaults    bool
	Use, Settings []property
	Form          form
	Report        reportForm
	Days          table
}

func (v *tenantView) PageTitle() string {
	if v.IsDefaults {
		return "Default settings of tenants"
	}
	return "Tenant " + sanitize(v.name)
}

func (pg *tenantPages) show(ctx context.Context, q *pageRequest) (any, error) {
	name := q.Query.Get("name")
	if !q.Viewer.Sees(name) {
		return nil, errNotFound
	}
	res, err := pg.source.GetTenant(ctx, q.Viewer.Tenants, &operatorv1.GetTenantRequest{Name: name})
	if err != nil {
		return nil, err
	}
	t := res.Tenant
	v := &tenantView{
		name:       name,
		Waiting:    sentence(sanitize(t.Waiting)),
		IsDefaults: name == tenant.Defaults,
		Form:       settingsForm(t),
		Report:     newReportForm(q, name),
	}
	for _, s := range tenants.Settings {
		value := textCell(s.Format(t.Settings))
		if s.Format(t.Own) == "" {
			value = value.withDetail("default")
		}
		v.Settings = append(v.Settings, property{Name: settingLabel(s), cell: value})
	}
	if t.ChangedUs != 0 {
		v.Settings = append(v.Settings, property{
			Name: "Changed",
			cell: microsCell(t.ChangedUs).withDetail("by " + t.ChangedBy + ": " + t.Reason),
		})
	}
	if v.IsDefaults {
		return v, nil
	}
	stored, jobs, fuel := quotaCells(t)
	v.Use = []property{{Name: "Stored", cell: stored}, {Name: "Open jobs", cell: jobs}, {Name: "Fuel today", cell: fuel}}
	usage, err := pg.source.GetUsage(ctx, q.Viewer.Tenants, &operatorv1.GetUsageRequest{Tenant: name})
	v.Days = usageTable(usage.GetUsage())
	return v, err
}

func settingLabel(s tenants.Setting) string { return capitalize(strings.ReplaceAll(s.Flag, "-", " ")) }

func usageTable(days []*operatorv1.Usage) table {
	t := table{
		Caption: "Usage by day", Empty: emptyState{Title: "No usage in this month"},
		Columns: columns("Day", "Submitted#", "Verified#", "Dead letters#", "Cancelled#", "Reused#", "Verified fuel#",
			"Failed fuel#", "In#", "Out#"),
	}
	for _, u := range slices.Backward(days) {
		t.add(domID(u.Day), textCell(u.Day), countCell(u.JobsSubmitted), countCell(u.JobsVerified),
			countCell(u.JobsDeadLettered),
			countCell(u.JobsCancelled), countCell(u.ChunksReused), countCell(u.VerifiedFuel), countCell(u.FailedFuel),
			bytesCell(u.BytesIn), bytesCell(u.BytesOut))
	}
	return t
}

// settingsForm carries the values that it shows a second time, so that only the edited ones are sent, and another
// admin's change to a different setting is kept.
func settingsForm(t *operatorv1.Tenant) form {
	f := form{
		Action: "/tenants/settings", Button: "Change settings", Reason: true,
		Confirm: "An empty field takes the default. A retention period permanently deletes older content at once; its unit m means minutes.",
		Hidden:  map[string]string{"name": t.Name}, Back: linkTenant(t.Name),
	}
	for _, s := range tenants.Settings {
		f.Hidden["was-"+s.Flag] = s.Format(t.Own)
		f.Fields = append(f.Fields, field{
			Name:  s.Flag,
			Label: settingLabel(s),
			Value: s.Format(t.Own),
			Hint:  sentence(s.Help),
			Max:   tenant.MaxName,
		})
	}
	return f
}

func (pg *tenantPages) change(ctx context.Context, q *pageRequest) (done, to string, err error) {
	req := &operatorv1.ChangeTenantRequest{Name: q.Form.Get("name"), Set: new(eventv1.TenantSettings)}
	req.Reason, err = q.reason()
	if err != nil {
		return "", "", err
	}
	for _, s := range tenants.Settings {
		switch text := strings.TrimSpace(q.Form.Get(s.Flag)); text {
		case q.Form.Get("was-" + s.Flag):
		case "":
			req.Unset = append(req.Unset, s.Field)
		default:
			if err := s.Parse(req.Set, text); err != nil {
				return "", "", &Refusal{Code: "INVALID", Text: fmt.Sprintf("%s %v.", settingLabel(s), err)}
			}
		}
	}
	if proto.Size(req.Set) == 0 && len(req.Unset) == 0 {
		return "", "", &Refusal{Code: "INVALID", Text: "No setting was changed."}
	}
	return "The settings were changed.", "", pg.source.ChangeTenant(ctx, q.Viewer.Name, req)
}

func (pg *tenantPages) download(w http.ResponseWriter, r *http.Request, q *pageRequest) error {
	req := &operatorv1.GetUsageRequest{
		Tenant: q.Query.Get("tenant"),
		From:   q.Query.Get("from"),
		To:     q.Query.Get("to"),
		Total:  q.Query.Get("rows") == "total",
	}
	if req.Tenant != "" && !q.Viewer.Sees(req.Tenant) {
		return errNotFound
	}
	res, err := pg.source.GetUsage(r.Context(), q.Viewer.Tenants, req)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "text/csv; charset=utf-8")
	w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", "usage-"+res.From+"-"+res.To+".csv"))
	_ = tenants.WriteCSV(w, res) // It fails only if the viewer has gone.
	return nil
}
