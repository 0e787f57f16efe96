package operator

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/gateway/operator/internal/ownership"
	"github.com/shardy-network/orchestrator/projections/holdings"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// checkOwner returns its argument unknown if the caller may not refer to this content in the
// tenant's work. Call it before reading the store, and pass the error for missing content as
// unknown, so that the refusal does not reveal whether the content exists. Admins and operators can
// read all content, so they may refer to all of it.
func (a *API) checkOwner(ctx context.Context, tenant string, sum []byte, unknown error) error {
	c := callerOf(ctx)
	if c.role != Client {
		return nil
	}
	owns, err := a.owners.Owns(ctx, [32]byte(sum), tenant, c.owner, ownership.Everyone)
	if !owns {
		return cmp.Or(err, unknown)
	}
	return nil
}

// checkModule refuses a module that is not admitted, or that the tenant may not use.
func (a *API) checkModule(ctx context.Context, tenant string, name []byte) error {
	if err := a.checkOwner(ctx, tenant, name, errModule); err != nil {
		return err
	}
	if a.deps.Cluster != nil && !a.modules.admitted(name) { // Another member may just have admitted it.
		if err := a.modules.load(ctx, a.deps.Catalogue); err != nil {
			return err
		}
	}
	if !a.modules.admitted(name) {
		return errModule
	}
	if stored, err := a.moduleStored(ctx, name); !stored {
		return cmp.Or(err, errModule)
	}
	return nil
}

// claimModule records who may use a module that the caller has admitted: a client's tenants, or every tenant if an
// admin or operator admitted it. Without tokens there are no clients, and nothing is recorded.
func (a *API) claimModule(ctx context.Context, name []byte) error {
	if a.auth.localAdmin != nil {
		return nil
	}
	return a.owners.Claim(ctx, cmp.Or(callerOf(ctx).owner, ownership.Everyone), [32]byte(name), 0) // The admission has its size.
}

// TenantModules returns a predicate that reports whether a module is listed for a client with these
// tenants, which is the case if they have admitted or run it. A module that an operator admitted is
// not listed until then, because it may have been meant for another tenant.
func (a *API) TenantModules(ctx context.Context, tenants []string) (func(name []byte) bool, error) {
	owns, err := a.owners.OwnedBy(ctx, append(slices.Clip(tenants), ownership.Owner(tenants))...)
	if err != nil {
		return nil, err
	}
	return func(name []byte) bool { return len(name) == 32 && owns([32]byte(name)) }, nil
}

// visibleModules returns a page of the modules that the caller may see.
func (a *API) visibleModules(ctx context.Context, page readmodel.Page) ([]*eventv1.ModuleAdmitted, string, error) {
	c := callerOf(ctx)
	if c.role != Client {
		if a.generation() == 0 {
			return a.deps.Catalogue.Modules(ctx, page)
		}
		return readmodel.FilterPage(ctx, page, a.deps.Catalogue.Modules, func(m *eventv1.ModuleAdmitted) bool { return !a.moduleErased(ctx, m.Name) })
	}
	owns, err := a.TenantModules(ctx, c.tenants)
	if err != nil {
		return nil, "", err
	}
	return readmodel.FilterPage(ctx, page, a.deps.Catalogue.Modules, func(m *eventv1.ModuleAdmitted) bool { return owns(m.Name) })
}

// holdingsOf returns the deleter's index, or one in memory if there is no deleter.
func holdingsOf(deps Deps) *holdings.Index {
	if deps.Deleter != nil {
		return deps.Deleter.Holdings()
	}
	return holdings.New(deps.Log, indexedBlobs{Blobs: deps.Blobs})
}

// indexedBlobs implements holdings.Blobs.
type indexedBlobs struct{ Blobs }

func (b indexedBlobs) Get(ctx context.Context, sum [32]byte, limit int64) ([]byte, error) {
	content, size, err := b.Open(ctx, sum)
	if err != nil {
		return nil, err
	}
	defer content.Close()
	if size > limit {
		return nil, fmt.Errorf("%w: %d bytes, but the limit is %d", blobs.ErrTooLarge, size, limit)
	}
	data, err := io.ReadAll(content)
	if err != nil { // The bytes may not match their hash.
		return nil, err
	}
	return data, nil
}

func (b indexedBlobs) Size(ctx context.Context, sum [32]byte) (int64, error) {
	content, size, err := b.Open(ctx, sum)
	if err != nil {
		return 0, err
	}
	return size, content.Close()
}
