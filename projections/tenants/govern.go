package tenants

import (
	"context"
	"slices"
	"time"
)

// A Dispatcher assigns the tenants' jobs to workers. A *host.Host implements it. Its methods MUST NOT block.
type Dispatcher interface {
	// SetTenantWeight sets the weight of a tenant, or the default if the name is "*". A weight of 0 removes it.
	SetTenantWeight(name string, weight uint32)
	// SuspendTenant stops starting the tenant's jobs for the given reason, or continues if that is empty.
	SuspendTenant(name, reason string)
}

// recheckEvery is the interval at which stored bytes are measured, and suspended tenants are checked.
const recheckEvery = time.Second

// A governor holds what the dispatcher has been told.
type governor struct {
	quotas     *Quotas
	dispatcher Dispatcher
	weights    map[string]uint32
	suspended  map[string]string // the reasons
	stored     map[string]uint64 // by tenant; nil while no tenant has a quota of stored bytes
	storedAt   time.Time
}

// Govern passes the weights to the dispatcher, and suspends the tenants that have used their fuel for today or exceed
// their stored bytes. It returns when ctx ends.
func (q *Quotas) Govern(ctx context.Context, d Dispatcher) {
	g := &governor{quotas: q, dispatcher: d, weights: map[string]uint32{}, suspended: map[string]string{}}
	for {
		var recheck <-chan time.Time
		if g.update(ctx); len(g.suspended) > 0 || g.stored != nil {
			recheck = time.After(recheckEvery)
		}
		select {
		case <-q.Usage.applied:
		case <-recheck:
		case <-ctx.Done():
			return
		}
	}
}

func (g *governor) update(ctx context.Context) {
	weights, limited := g.quotas.Usage.governed()
	for name, weight := range weights {
		if g.weights[name] != weight {
			g.weights[name] = weight
			g.dispatcher.SetTenantWeight(name, weight)
		}
	}
	g.measure(ctx, limited)
	suspended, withJobs := map[string]string{}, 0
	for _, s := range limited {
		if e := s.suspension(g.stored[s.Name]); e != nil {
			if s.OpenJobs > 0 {
				withJobs++
			}
			if suspended[s.Name] = e.Error(); suspended[s.Name] != g.suspended[s.Name] {
				g.dispatcher.SuspendTenant(s.Name, suspended[s.Name])
			}
		}
	}
	for name := range g.suspended {
		if suspended[name] == "" {
			g.dispatcher.SuspendTenant(name, "")
		}
	}
	g.suspended = suspended
	g.quotas.mu.Lock()
	defer g.quotas.mu.Unlock()
	g.quotas.suspended = withJobs
}

// measure updates g.stored. A measurement that fails or takes long keeps its previous value, so that the weights and the
// fuel quota do not wait for the index of content.
func (g *governor) measure(ctx context.Context, limited []Status) {
	switch {
	case !slices.ContainsFunc(limited, func(s Status) bool { return s.Settings.MaxStoredBytes > 0 }):
		g.stored = nil
		return
	case g.stored == nil:
		g.stored = map[string]uint64{}
	case time.Since(g.storedAt) < recheckEvery:
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recheckEvery)
	defer cancel()
	if stored, err := g.quotas.Storage.AllStoredBytes(ctx); err == nil {
		g.stored = stored
	}
	g.storedAt = time.Now()
}

// governed returns the tenants' own weights, and the status of those that have had a job and have a quota that can suspend
// them. That includes tenants without an open job, because their pipelines can submit further jobs at any time.
func (u *Usage) governed() (weights map[string]uint32, limited []Status) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.settings) == 0 {
		return nil, nil
	}
	weights = make(map[string]uint32, len(u.settings))
	for name, f := range u.settings {
		weights[name] = f.Settings.GetWeight()
	}
	today := Today()
	for name := range u.accounts {
		if s := u.status(name, today); s.Settings.MaxFuelPerDay > 0 || s.Settings.MaxStoredBytes > 0 {
			limited = append(limited, s)
		}
	}
	return weights, limited
}

// suspension returns the quota that keeps the tenant's jobs from starting, or nil.
func (s Status) suspension(storedBytes uint64) *QuotaError {
	if limit := s.Settings.MaxFuelPerDay; limit > 0 && s.Today.Fuel() >= limit {
		return &QuotaError{Tenant: s.Name, Quota: FuelPerDay, Limit: limit, Used: s.Today.Fuel()}
	}
	if limit := s.Settings.MaxStoredBytes; limit > 0 && storedBytes > limit {
		return &QuotaError{Tenant: s.Name, Quota: StoredBytes, Limit: limit, Used: storedBytes}
	}
	return nil
}

// Waiting describes the quota that makes further work of the tenant wait, or returns "" if there is none.
func (s Status) Waiting(storedBytes uint64) string {
	if e := s.suspension(storedBytes); e != nil {
		return e.Error()
	}
	if limit := s.Settings.MaxOpenJobs; limit > 0 && s.OpenJobs >= limit {
		return (&QuotaError{Tenant: s.Name, Quota: OpenJobs, Limit: limit, Used: s.OpenJobs}).Error()
	}
	return ""
}

// WhyChunksWait describes the quota that holds back the tenant's pipelines. It is only advice, so it returns "" both if
// there is none and if that cannot be determined.
func (q *Quotas) WhyChunksWait(ctx context.Context, name string) string {
	if err := q.CheckDisk(); err != nil {
		return "further chunks wait, because " + err.Error()
	}
	s, stored := q.Usage.Status(name), uint64(0)
	if s.Settings.MaxStoredBytes > 0 {
		stored, _ = q.Storage.StoredBytes(ctx, name)
	}
	if why := s.Waiting(stored); why != "" {
		return "further chunks wait, because " + why
	}
	return ""
}
