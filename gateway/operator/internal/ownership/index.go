package ownership

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// indexed selects the facts that establish or may end ownership. Unverified results are omitted on
// purpose, because they stay hidden from the tenant while the job may be computed again.
var indexed = events.Filter{Types: []string{"ContentClaimed", "JobSubmitted", "TaskVerified", "PipelineSubmitted", "StageStarted", "ChunksAdded", "DeletionRequested"}}

// fingerprint is a hash of an owner and a content hash. It is long enough that finding a second
// pair with the same fingerprint is infeasible.
type fingerprint [16]byte

func fingerprintOf(owner string, sum []byte) fingerprint {
	var buf [96]byte
	digest := sha256.Sum256(append(append(buf[:0], sum...), owner...))
	return fingerprint(digest[:])
}

// index holds all ownership that the log establishes up to a position. It advances only in catchUp.
type index struct {
	log    Log
	chunks ChunksFunc

	reading  chan struct{} // a lock that can be waited for with a context; guards position
	position events.Position
	tenants  *lru.Cache[string, string] // tenant by stream, because only a stream's first fact names its tenant

	mu      sync.RWMutex // guards the fields below
	held    map[fingerprint]struct{}
	deleted map[string]bool // the tenants that have had a deletion, for which held may be out of date
}

func newIndex(log Log, chunks ChunksFunc) *index {
	return &index{log: log, chunks: chunks, reading: make(chan struct{}, 1), tenants: newCache[string, string](), held: map[fingerprint]struct{}{}, deleted: map[string]bool{}}
}

func (x *index) has(sum [32]byte, owners []string) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.ContainsFunc(owners, func(owner string) bool {
		_, ok := x.held[fingerprintOf(owner, sum[:])]
		return ok
	})
}

// withoutDeletions returns those owners of which no tenant has had a deletion.
func (x *index) withoutDeletions(owners []string) []string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.DeleteFunc(slices.Clone(owners), func(owner string) bool {
		return slices.ContainsFunc(strings.Split(owner, ","), func(tenant string) bool { return x.deleted[tenant] })
	})
}

func (x *index) add(owner string, sum []byte) {
	if owner == "" || len(sum) != sha256.Size { // ringers and the referee's checks have no tenant
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.held[fingerprintOf(owner, sum)] = struct{}{}
}

// catchUp reads the log to its end. If it fails or ctx is cancelled, the next call continues where
// this one stopped.
func (x *index) catchUp(ctx context.Context) error {
	head, err := x.log.Head(ctx)
	if err != nil {
		return err
	}
	select {
	case x.reading <- struct{}{}:
		defer func() { <-x.reading }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if x.position >= head {
		return nil
	}
	for record, err := range projections.OwnRecords(x.log.ReadAll(ctx, x.position, indexed)) {
		if err != nil {
			return err
		}
		if err := x.apply(ctx, record); err != nil {
			return fmt.Errorf("find the owners of content in %s: %w", record.Stream, err)
		}
		x.position = record.Pos
	}
	x.position = max(x.position, head)
	return nil
}

func (x *index) apply(ctx context.Context, record events.Record) error {
	fact, err := events.Decode(record)
	// The filter matches type names by prefix, so it can let unknown types through.
	if errors.Is(err, events.ErrUnknownType) {
		return nil
	}
	if err != nil {
		return err
	}
	if f, ok := fact.(*eventv1.DeletionRequested); ok {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.deleted[f.Tenant] = true
		return nil
	}
	tenant, err := x.tenantOf(ctx, record.Stream, fact)
	if err != nil {
		return err
	}
	switch f := fact.(type) {
	case *eventv1.ContentClaimed:
		if sum, err := hex.DecodeString(strings.TrimPrefix(record.Stream, actors.ContentType+"-")); err == nil {
			x.add(f.Owner, sum)
		}
	case *eventv1.JobSubmitted:
		x.addSpec(tenant, f.Spec)
	case *eventv1.TaskVerified:
		x.add(tenant, f.Output.GetSha256())
	case *eventv1.PipelineSubmitted:
		for _, stage := range f.Spec.GetStages() {
			x.addSpec(tenant, stage.GetTemplate())
		}
		return x.addManifest(ctx, tenant, f.Spec.GetManifest())
	case *eventv1.StageStarted:
		return x.addManifest(ctx, tenant, f.Manifest)
	case *eventv1.ChunksAdded:
		return x.addManifest(ctx, tenant, f.Part.GetManifest())
	}
	return nil
}

func (x *index) addSpec(tenant string, spec *eventv1.JobSpec) {
	x.add(tenant, spec.GetModule())
	x.add(tenant, spec.GetInput().GetSha256())
	x.add(tenant, spec.GetProof().GetVerificationKey().GetSha256())
	for _, ref := range spec.GetShared() {
		x.add(tenant, ref.GetSha256())
	}
}

// addManifest adds a manifest with its chunks, some of which may never have become jobs.
func (x *index) addManifest(ctx context.Context, tenant string, manifest *eventv1.BlobRef) error {
	if len(manifest.GetSha256()) != sha256.Size {
		return nil
	}
	chunks, err := x.chunks(ctx, manifest)
	if err != nil {
		return err
	}
	x.add(tenant, manifest.Sha256)
	for _, ref := range chunks {
		x.add(tenant, ref.GetSha256())
	}
	return nil
}

// tenantOf returns the tenant of the job or pipeline that a fact belongs to, or "" if there is none.
func (x *index) tenantOf(ctx context.Context, stream string, fact events.Fact) (string, error) {
	if _, ok := fact.(*eventv1.ContentClaimed); ok {
		return "", nil
	}
	if tenant, ok := submitter(fact); ok {
		x.tenants.Add(stream, tenant)
		return tenant, nil
	}
	if tenant, ok := x.tenants.Get(stream); ok {
		return tenant, nil
	}
	for record, err := range x.log.Read(ctx, stream, events.Span{Limit: 1}) {
		if errors.Is(err, events.ErrNotFound) || errors.Is(err, events.ErrDeleted) {
			break
		}
		if err != nil {
			return "", err
		}
		first, err := events.Decode(record)
		tenant, _ := submitter(first)
		return tenant, err
	}
	return "", nil
}

// submitter returns the tenant that a fact names, if the fact is a submission.
func submitter(fact events.Fact) (tenant string, ok bool) {
	switch f := fact.(type) {
	case *eventv1.JobSubmitted:
		return f.Spec.GetTenant(), true
	case *eventv1.PipelineSubmitted:
		return f.Spec.GetTenant(), true
	}
	return "", false
}
