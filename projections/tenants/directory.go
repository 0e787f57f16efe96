// Package tenants derives the settings and the usage of tenants from the log, and enforces their quotas.
package tenants

import (
	"context"
	"fmt"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// lease is how long a cluster member uses settings that it has read. A change is acknowledged only after this time, so
	// no member can then still use the earlier settings.
	lease = time.Second
	// maxCached is the number of tenants whose settings are cached.
	maxCached = 1 << 16
)

// A Directory looks up the current settings of tenants. It is safe for concurrent use.
//
// A lookup reflects every change for which [Directory.Publish] has returned, at any member. It reads the log only for
// a tenant that is not cached or, in a cluster, once per tenant and second.
type Directory struct {
	log       projections.StreamReader
	clustered bool
	cache     *lru.Cache[string, *entry]
}

// An entry caches the latest change of one tenant.
type entry struct {
	lock   chan struct{} // guards the fields below, and can be waited for with a context
	latest *eventv1.TenantChanged
	readAt time.Time // when the read of latest began; zero if it has not been read
}

// NewDirectory returns a directory. clustered says that other processes can change settings too.
func NewDirectory(log projections.StreamReader, clustered bool) *Directory {
	cache, _ := lru.New[string, *entry](maxCached) // New fails only for a size below one.
	return &Directory{log: log, clustered: clustered, cache: cache}
}

// Lookup returns the settings that are in effect for a tenant.
func (d *Directory) Lookup(ctx context.Context, name string) (tenant.Settings, error) {
	defaults, err := d.Latest(ctx, tenant.Defaults)
	if err != nil {
		return tenant.Settings{}, err
	}
	own, err := d.Latest(ctx, name)
	return tenant.Resolve(own.GetSettings(), defaults.GetSettings()), err
}

// Latest returns the latest change of a tenant's own settings, or nil if there was none. The caller must not modify it.
func (d *Directory) Latest(ctx context.Context, name string) (*eventv1.TenantChanged, error) {
	e, ok := d.cache.Get(name)
	if !ok {
		e = &entry{lock: make(chan struct{}, 1)}
		if earlier, ok, _ := d.cache.PeekOrAdd(name, e); ok {
			e = earlier
		}
	}
	asked := time.Now()
	select {
	case e.lock <- struct{}{}:
		defer func() { <-e.lock }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if e.readAt.IsZero() || d.clustered && asked.Sub(e.readAt) >= lease {
		began := time.Now()
		latest, err := d.read(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("read the settings of tenant %q: %w", name, err)
		}
		e.latest = latest
		e.readAt = began
	}
	return e.latest, nil
}

func (d *Directory) read(ctx context.Context, name string) (*eventv1.TenantChanged, error) {
	last, err := logread.Optional(d.log, tenant.Address(name).Stream()).LastFact(ctx)
	if last.Fact == nil {
		return nil, err
	}
	changed, ok := last.Fact.(*eventv1.TenantChanged)
	if !ok {
		return nil, fmt.Errorf("%w: %s in the stream of a tenant", events.ErrMalformed, last.Type)
	}
	return changed, nil
}

// Invalidate discards the cached settings of a tenant. It MUST be called for each change that this process writes,
// once the change is durable. It does not block.
func (d *Directory) Invalidate(name string) { d.cache.Remove(name) }

// Publish returns when a change of the tenant, which MUST be durable, applies to all lookups at all members.
func (d *Directory) Publish(ctx context.Context, name string) error {
	d.Invalidate(name)
	if !d.clustered {
		return nil
	}
	return ctxtime.Sleep(ctx, lease+lease/100) // The margin allows for clocks that run at different rates.
}
