package transparency

import (
	"context"
	"net/http"

	"github.com/shardy-network/orchestrator/events"
)

// HandlerWithholding is like HandlerHiding, but reads the record and passes it to withhold, which may be nil.
//
// Deprecated: Use [Tree.HandlerHiding]. The time of this handler's answer shows whether a record exists.
func (t *Tree) HandlerWithholding(withhold func(context.Context, events.Record) (bool, error)) http.Handler {
	if withhold == nil {
		return t.Handler()
	}
	return t.HandlerHiding(func(ctx context.Context, stream string, rev uint64) (bool, error) {
		r, err := t.find(ctx, stream, rev)
		if err != nil {
			return false, err
		}
		return withhold(ctx, r)
	})
}
