package operator

import (
	"context"
	"errors"
	"sync"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A request stores its payloads before the fact that refers to them is decided. If no such fact follows, they are
// recorded as uploads. They then count towards the tenant's quota, and its deletion and its retention period cover them.

// payloads lists the content that one request has stored. It is safe for concurrent use.
type payloads struct {
	mu    sync.Mutex
	sizes map[[32]byte]uint64
}

type payloadsKey struct{}

// trackPayloads returns a context under which the contentStore adds all that it stores to the returned list.
func trackPayloads(ctx context.Context) (context.Context, *payloads) {
	p := &payloads{sizes: map[[32]byte]uint64{}}
	return context.WithValue(ctx, payloadsKey{}, p), p
}

// notePayload adds stored content to the context's list, if it has one.
func notePayload(ctx context.Context, sum [32]byte, size int) {
	p, ok := ctx.Value(payloadsKey{}).(*payloads)
	if !ok {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sizes[sum] = uint64(size)
}

func (p *payloads) refs() (refs []*eventv1.BlobRef) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for sum, size := range p.sizes {
		refs = append(refs, &eventv1.BlobRef{Sha256: sum[:], Size: size})
	}
	return refs
}

// claimIfRefused records the content that a request has stored as an upload, unless the request's outcome is nil. It
// returns that outcome. A reservation of quota should last until then.
func (up *uploader) claimIfRefused(ctx context.Context, u upload, stored []*eventv1.BlobRef, outcome error) error {
	// Nothing can be recorded during an outage. A client's own deadline gives the same error.
	outage := errors.Is(outcome, events.ErrUnavailable) && ctx.Err() == nil
	if outcome == nil || outage {
		return outcome
	}
	_ = up.claimUnused(ctx, u, stored) // The client needs the first error, and a sweep removes what remains.
	return outcome
}

// claimUnused is like claimUpload, but a client cannot prevent it by closing its connection.
func (up *uploader) claimUnused(ctx context.Context, u upload, stored []*eventv1.BlobRef) error {
	if len(stored) == 0 {
		return nil
	}
	ctx, cancel := uninterrupted(ctx)
	defer cancel()
	return up.claimUpload(ctx, u, stored)
}
