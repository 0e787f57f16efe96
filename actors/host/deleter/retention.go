package deleter

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/tenant"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// retentionCaller is recorded as the caller of the deletions that enforce retention.
const retentionCaller = "retention"

// A retentionTimer says when to look for expired content. Execute owns it.
type retentionTimer struct {
	shortest     time.Duration // the shortest period that is set, or 0
	read, looked time.Time     // when shortest was determined, and when the index was last asked
}

// retentionDue reports whether to look for expired content. That is the case ten times in the
// shortest period, and at least once an hour, so that each deletion has a batch of work.
func (d *Deleter) retentionDue(t *retentionTimer) bool {
	if time.Since(t.read) >= pollEvery {
		t.shortest = d.cfg.Retention()
		t.read = time.Now()
		for _, period := range d.cfg.TenantPeriods() {
			if period > 0 {
				t.shortest = min(cmp.Or(t.shortest, period), period)
			}
		}
	}
	return t.shortest > 0 && time.Since(t.looked) >= min(t.shortest/10, time.Hour)
}

// periodOf returns a tenant's period. It reads the log, because a period that was just extended must not be applied.
func (d *Deleter) periodOf(ctx context.Context, name string) (time.Duration, error) {
	var settings [2]*eventv1.TenantSettings
	for i, name := range []string{name, tenant.Defaults} {
		last, err := d.stream(tenant.Address(name)).LastFact(ctx)
		if err != nil {
			return 0, err
		}
		f, _ := last.Fact.(*eventv1.TenantChanged)
		settings[i] = f.GetSettings()
	}
	return cmp.Or(tenant.Resolve(settings[0], settings[1]).Retention, d.cfg.Retention()), nil
}

// enforceRetention requests a deletion for each tenant that has expired content, unless a retry will cover that.
func (d *Deleter) enforceRetention(ctx context.Context, t *retentionTimer) error {
	if !d.leads() || !d.retentionDue(t) {
		return nil
	}
	oldest, err := d.cfg.Holdings.Oldest(ctx)
	if err != nil {
		return err
	}
	t.looked = time.Now()
	for _, name := range slices.Sorted(maps.Keys(oldest)) {
		if d.backlog.hasRetention(name) {
			continue
		}
		period, err := d.periodOf(ctx, name)
		if r := retentionRequest(name, period); err == nil && oldest[name] < r.BeforeUs {
			_, err = d.Request(ctx, r)
		}
		if err != nil {
			return err
		}
	}
	return d.gate.catchUp(ctx)
}

// retentionRequest returns the request for a tenant's expired content. With a period of 0, nothing has expired.
func retentionRequest(name string, period time.Duration) *eventv1.DeletionRequested {
	r := &eventv1.DeletionRequested{Scope: eventv1.DeletionScope_DELETION_SCOPE_RETENTION, Tenant: name, By: retentionCaller}
	if period > 0 {
		r.BeforeUs = time.Now().Add(-period).UnixMicro()
		r.Reason = fmt.Sprintf("the retention period is %s", period)
	}
	return r
}
