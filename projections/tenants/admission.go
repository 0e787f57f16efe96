package tenants

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"sync"

	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Demand describes what a request asks of a tenant's quotas.
type Demand struct {
	Tenant string
	// Work says that the request starts work. That needs fuel for today, and stored bytes within the quota.
	Work bool
	// Job is the ID of the job that the request opens, if any.
	Job string
	// Content returns the blobs that the request stores or refers to. It may be nil, and is called only if the tenant
	// has a quota of stored bytes. Malformed references are ignored.
	Content func() ([]*eventv1.BlobRef, error)
	// Repeats is the stream that exists if the request has been accepted before. It then starts no work, but its
	// content must still fit, because that may differ from the first time.
	Repeats string
}

// An Admission checks the demands of one request. It measures the use of each tenant once. It is safe for concurrent
// use. The zero value admits everything.
type Admission struct {
	quotas *Quotas

	mu       sync.Mutex
	measured map[string]error // by tenant and quota
}

// Begin returns the admission for a request that has just arrived. If q is nil, it admits everything.
func (q *Quotas) Begin() *Admission { return &Admission{quotas: q} }

// Admit reserves what a demand needs, or returns a *QuotaError. The caller must call release exactly once, even after
// an error: when the request's facts are in the log, or it has failed.
func (a *Admission) Admit(ctx context.Context, d Demand) (release func(), err error) {
	q := a.quotas
	if q == nil {
		return noRelease, nil
	}
	if err := q.checkDiskFor(ctx, d); err != nil {
		return noRelease, err
	}
	s, err := q.Settings.Lookup(ctx, d.Tenant)
	if err != nil || s.MaxStoredBytes == 0 && s.MaxOpenJobs == 0 && s.MaxFuelPerDay == 0 {
		return noRelease, err
	}
	if err := a.measure(ctx, d, s); err != nil {
		return noRelease, err
	}
	release, err = q.reserve(ctx, d, s)
	if _, refused := errors.AsType[*QuotaError](err); refused {
		switch repeated, readErr := q.exists(ctx, d.Repeats); {
		case readErr != nil:
			return noRelease, readErr
		case repeated:
			release, err = q.reserve(ctx, Demand{Tenant: d.Tenant, Content: d.Content}, s)
		}
	}
	if refusal, ok := errors.AsType[*QuotaError](err); ok {
		q.countRefusal(refusal)
	}
	return release, err
}

func noRelease() {}

// CheckDisk returns the error of DiskFull. Admit applies it to new work, but cannot tell whether a demand's content
// comes with the request, so an upload must call it too. q may be nil.
func (q *Quotas) CheckDisk() error {
	if q == nil || q.DiskFull == nil {
		return nil
	}
	return q.DiskFull()
}

func (q *Quotas) checkDiskFor(ctx context.Context, d Demand) error {
	full := q.CheckDisk()
	if full == nil || !d.Work {
		return nil
	}
	if repeated, err := q.exists(ctx, d.Repeats); repeated || err != nil {
		return err
	}
	return full
}

func (a *Admission) measure(ctx context.Context, d Demand, s tenant.Settings) (err error) {
	once := func(quota Quota, measure func(context.Context, string) error) error {
		key := d.Tenant + " " + string(quota)
		if _, ok := a.measured[key]; !ok {
			a.measured[key] = measure(ctx, d.Tenant)
		}
		return a.measured[key]
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.measured == nil {
		a.measured = map[string]error{}
	}
	if d.Work && s.MaxFuelPerDay > 0 || d.Job != "" && s.MaxOpenJobs > 0 {
		err = once(OpenJobs, a.quotas.measureJobs)
	}
	if err == nil && s.MaxStoredBytes > 0 {
		err = once(StoredBytes, a.quotas.measureBytes)
	}
	return err
}

// reserve holds nothing if it fails.
func (q *Quotas) reserve(ctx context.Context, d Demand, s tenant.Settings) (release func(), err error) {
	if used := q.Usage.Status(d.Tenant).Today.Fuel(); d.Work && s.MaxFuelPerDay > 0 && used >= s.MaxFuelPerDay {
		return noRelease, &QuotaError{Tenant: d.Tenant, Quota: FuelPerDay, Limit: s.MaxFuelPerDay, Used: used}
	}
	releaseJob := noRelease
	if d.Job != "" && s.MaxOpenJobs > 0 {
		n, used, release := q.Usage.reserveJobs(d.Tenant, s.MaxOpenJobs, d.Job)
		releaseJob = release
		if n == 0 {
			return noRelease, &QuotaError{Tenant: d.Tenant, Quota: OpenJobs, Limit: s.MaxOpenJobs, Used: used}
		}
	}
	if s.MaxStoredBytes == 0 {
		return releaseJob, nil
	}
	releaseBytes, err := q.reserveBytes(ctx, d, s.MaxStoredBytes)
	if err != nil {
		releaseJob()
		return noRelease, err
	}
	return func() { releaseJob(); releaseBytes() }, nil
}

func (q *Quotas) reserveBytes(ctx context.Context, d Demand, limit uint64) (release func(), err error) {
	sizes, err := q.newContent(ctx, d)
	if err != nil {
		return nil, err
	}
	state := q.stateOf(d.Tenant)
	q.mu.Lock()
	defer q.mu.Unlock()
	used := sum(state.stored, state.reservedBytes.total)
	asked := uint64(0)
	for key, size := range sizes {
		if !state.reservedBytes.has(key) {
			asked = sum(asked, size)
		}
	}
	// Reservations are left out of the second condition, because they may be counted in stored as well.
	if asked > 0 && sum(used, asked) > limit || d.Work && state.stored > limit {
		return nil, &QuotaError{Tenant: d.Tenant, Quota: StoredBytes, Limit: limit, Used: used, Asked: asked}
	}
	var mine []*reservation
	for key, size := range sizes {
		mine = append(mine, state.reservedBytes.add(key, size))
	}
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		state.reservedBytes.release(mine...)
	}, nil
}

// newContent returns the sizes of the demand's blobs that the tenant does not hold. The key includes the size, which
// may be a client's claim, so that a wrong one cannot make room for the real blob.
func (q *Quotas) newContent(ctx context.Context, d Demand) (map[string]uint64, error) {
	if d.Content == nil {
		return nil, nil
	}
	refs, err := d.Content()
	if err != nil {
		return nil, err
	}
	var sums [][32]byte
	var claimed []uint64
	for _, ref := range refs {
		if len(ref.GetSha256()) == sha256.Size {
			sums = append(sums, [32]byte(ref.Sha256))
			claimed = append(claimed, ref.Size)
		}
	}
	held, err := q.Storage.Holds(ctx, d.Tenant, sums)
	sizes := map[string]uint64{}
	for i := range held {
		if !held[i] {
			sizes[string(binary.AppendUvarint(sums[i][:], claimed[i]))] = claimed[i]
		}
	}
	return sizes, err
}

func (q *Quotas) exists(ctx context.Context, stream string) (bool, error) {
	if stream == "" {
		return false, nil
	}
	return logread.Optional(q.Log, stream).Exists(ctx)
}
