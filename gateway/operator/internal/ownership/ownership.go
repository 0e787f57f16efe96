// Package ownership decides which content a tenant may name by its hash.
//
// The log is the only record, so the answer survives a restart and is the same on every member of a cluster. An owner
// has content for one of two reasons:
//
//   - It uploaded the bytes. That is a ContentClaimed fact in the content's own stream, and costs one read to find.
//   - One of its jobs or pipelines named or produced the content. Nothing extra is written for this, so it is free for
//     inline input and also covers logs that hold no claims. Package holdings finds it.
//
// A deletion ends both: it releases claims, and deleted work no longer counts.
package ownership

import (
	"context"
	"encoding/hex"
	"errors"
	"iter"
	"slices"
	"strings"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Everyone is the owner of modules that every tenant may use. It is not a valid tenant name.
const Everyone = "*"

// Owner returns the owner of the uploads of a token with these tenants. For a single tenant, the
// owner is that tenant. An upload does not specify which of several tenants it is for, so it
// belongs to none of them individually until a job refers to it.
func Owner(tenants []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(tenants))), ",")
}

// Log is the part of the event log that a Registry reads.
type Log interface {
	Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error]
}

// Host runs commands. Do MUST return only after the command's facts are durable.
type Host interface {
	Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (reply any, err error)
}

// Holdings knows which content the work of tenants holds. A *holdings.Index implements it. Each answer MUST reflect
// everything that was in the log when it was asked for.
type Holdings interface {
	User(ctx context.Context, sum [32]byte, tenants []string) (string, error)
	OwnedBy(ctx context.Context, owners ...string) (func(sum [32]byte) (bool, error), error)
}

// Registry records and looks up owners. It is safe for concurrent use. Only a deletion ends ownership, so
// positive answers are cached until the next one.
type Registry struct {
	log    Log
	host   Host
	recent *lru.Cache[holding, uint64] // the generation in which each holding was known to be true

	generation func() uint64
	holdings   Holdings
}

// holding records that an owner has some content.
type holding struct {
	owner string
	sum   [32]byte
}

// cacheSize is the number of answers that a Registry caches.
const cacheSize = 1 << 16

// New returns a registry. It does not read the log until the first lookup. generation MUST return another number
// whenever a deletion has made progress.
func New(log Log, host Host, index Holdings, generation func() uint64) *Registry {
	recent, _ := lru.New[holding, uint64](cacheSize) // New fails only for a size below one.
	return &Registry{log: log, host: host, recent: recent, holdings: index, generation: generation}
}

func address(sum [32]byte) actors.Address {
	return actors.Address{Room: actors.ContentType, ID: hex.EncodeToString(sum[:])}
}

// Claim durably records that the owner has sent the content's bytes. A size of 0 means that it is unknown.
func (r *Registry) Claim(ctx context.Context, owner string, sum [32]byte, size uint64) error {
	return r.ClaimFor(ctx, "", owner, sum, size)
}

// ClaimFor is like Claim. Unless pipeline is empty, a new claim ends with the deletion of that pipeline.
func (r *Registry) ClaimFor(ctx context.Context, pipeline, owner string, sum [32]byte, size uint64) error {
	generation := r.generation()
	_, err := r.host.Do(ctx, address(sum), &eventv1.Command{Kind: &eventv1.Command_ClaimContent{
		ClaimContent: &eventv1.ClaimContent{Owner: owner, Size: size, Pipeline: pipeline},
	}})
	// During a rolling upgrade, the shard may be on an older member that does not support claims.
	// The claim is then valid only in this process, until a job refers to the content.
	if err != nil && !errors.Is(err, host.ErrUnknownEntityType) {
		return err
	}
	r.recent.Add(holding{owner: owner, sum: sum}, generation)
	return nil
}

// Remember caches, in this process only, that the owner has the content. The entry may be evicted.
func (r *Registry) Remember(owner string, sum [32]byte) {
	r.recent.Add(holding{owner: owner, sum: sum}, r.generation())
}

// Claimed reports whether the log holds the owner's claim of the content.
func (r *Registry) Claimed(ctx context.Context, owner string, sum [32]byte) (bool, error) {
	return r.claimedByAny(ctx, sum, []string{owner})
}

func (r *Registry) claimedByAny(ctx context.Context, sum [32]byte, owners []string) (bool, error) {
	generation := r.generation()
	claimed := map[string]bool{}
	for e, err := range logread.Optional(r.log, address(sum).Stream()).Facts(ctx, events.Span{}) {
		if err != nil {
			return false, err
		}
		switch f := e.Fact.(type) {
		case *eventv1.ContentClaimed:
			claimed[f.Owner] = true
		case *eventv1.ClaimReleased:
			delete(claimed, f.Owner)
		}
	}
	for _, owner := range owners {
		if claimed[owner] {
			r.recent.Add(holding{owner: owner, sum: sum}, generation)
			return true, nil
		}
	}
	return false, nil
}

// Owns reports whether one of the owners has the content. The result reflects everything that was
// in the log when Owns was called.
func (r *Registry) Owns(ctx context.Context, sum [32]byte, owners ...string) (bool, error) {
	generation := r.generation()
	for _, owner := range owners {
		if known, ok := r.recent.Get(holding{owner: owner, sum: sum}); ok && known == generation {
			return true, nil
		}
	}
	if claimed, err := r.claimedByAny(ctx, sum, owners); claimed || err != nil {
		return claimed, err
	}
	owner, err := r.holdings.User(ctx, sum, owners)
	if owner != "" {
		r.recent.Add(holding{owner: owner, sum: sum}, generation)
	}
	return owner != "", err
}

// OwnedBy returns a predicate for checking many hashes. It gives the same results as Owns, without a read of the log
// for each.
func (r *Registry) OwnedBy(ctx context.Context, owners ...string) (func(sum [32]byte) bool, error) {
	owned, err := r.holdings.OwnedBy(ctx, owners...)
	if err != nil {
		return nil, err
	}
	return func(sum [32]byte) bool {
		owns, err := owned(sum)
		return owns && err == nil // An error hides the content.
	}, nil
}
