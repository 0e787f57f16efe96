package deleter

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// retentionCaller is recorded as the caller of the deletions that enforce retention.
const retentionCaller = "retention"

// periods holds the tenants' settings, which have their retention periods.
type periods struct {
	observing atomic.Bool // whether note receives every further change
	loaded    bool        // whether the earlier changes have been read; owned by Execute

	mu     sync.Mutex
	latest map[string]*eventv1.TenantChanged // by tenant; guarded by mu
}

func (p *periods) note(facts ...events.Fact) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, fact := range facts {
		if f, ok := fact.(*eventv1.TenantChanged); ok && f.Version > p.latest[f.Tenant].GetVersion() {
			if p.latest == nil {
				p.latest = map[string]*eventv1.TenantChanged{}
			}
			p.latest[f.Tenant] = f
		}
	}
}

func (p *periods) load(ctx context.Context, log projections.Reader) error {
	if p.loaded {
		return nil
	}
	for r, err := range projections.OwnRecords(log.ReadAll(ctx, 0, events.Filter{Streams: []string{actors.TenantType + "-"}})) {
		var fact events.Fact
		if err == nil {
			fact, err = events.Decode(r)
		}
		if err != nil {
			return fmt.Errorf("read the retention periods: %w", err)
		}
		p.note(fact)
	}
	p.loaded = true
	return nil
}

// shortest returns the shortest period that is set, or 0.
func (p *periods) shortest(deployment time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	shortest := deployment
	for _, f := range p.latest {
		if period := tenant.Resolve(f.Settings, nil).Retention; period > 0 {
			shortest = min(cmp.Or(shortest, period), period)
		}
	}
	return shortest
}

// periodOf returns a tenant's period. It reads the log, because a period that was just extended must not be applied.
func (d *Deleter) periodOf(ctx context.Context, name string) (time.Duration, error) {
	var settings [2]*eventv1.TenantSettings
	for i, name := range []string{name, tenant.Defaults} {
		_, fact, err := readEnd(ctx, d.gate.log, tenant.Address(name), true)
		if err != nil {
			return 0, err
		}
		f, _ := fact.(*eventv1.TenantChanged)
		settings[i] = f.GetSettings()
	}
	return cmp.Or(tenant.Resolve(settings[0], settings[1]).Retention, d.cfg.Retention()), nil
}

// enforceRetention requests a deletion for each tenant that has expired content. It looks ten
// times in the shortest period, and at least once an hour, so that each deletion has a batch of work.
func (d *Deleter) enforceRetention(ctx context.Context, checked *time.Time) error {
	if !d.leads() || !d.periods.observing.Load() {
		return nil
	}
	if err := d.periods.load(ctx, d.gate.log); err != nil {
		return err
	}
	shortest := d.periods.shortest(d.cfg.Retention())
	if shortest == 0 || time.Since(*checked) < min(shortest/10, time.Hour) {
		return nil
	}
	oldest, err := d.cfg.Holdings.Oldest(ctx)
	if err != nil {
		return err
	}
	*checked = time.Now()
	for _, name := range slices.Sorted(maps.Keys(oldest)) {
		period, err := d.periodOf(ctx, name)
		if before := time.Now().Add(-period).UnixMicro(); err == nil && period > 0 && oldest[name] < before {
			_, err = d.Request(ctx, &eventv1.DeletionRequested{
				Scope: eventv1.DeletionScope_DELETION_SCOPE_RETENTION, Tenant: name, BeforeUs: before, By: retentionCaller,
				Reason: fmt.Sprintf("the retention period is %s", period),
			})
		}
		if err != nil {
			return err
		}
	}
	return d.gate.catchUp(ctx)
}
