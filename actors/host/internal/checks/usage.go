package checks

import (
	"math"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// usageHalfLife is the time after which the referee's time counts half.
	usageHalfLife = time.Minute
	// maxAccounts limits the tenants and pipelines whose use is remembered.
	maxAccounts = 8192
	// pipelineDivisor keeps a pipeline's own use from outweighing its tenant's, so that a tenant gains little from
	// having many pipelines.
	pipelineDivisor = 8
)

// usage holds the time that the referee has recently spent for each tenant and each pipeline, for whatever reason. A
// pipeline's failures, disputes and reviews thus reduce its own sample first. It is safe for concurrent use.
type usage struct {
	mu       sync.Mutex // makes a charge atomic
	accounts *lru.Cache[account, decaying]
}

// An account belongs to a pipeline, or to the whole tenant if that is empty.
type account struct{ tenant, pipeline string }

type decaying struct {
	used time.Duration
	at   time.Time
}

func newUsage() *usage {
	accounts, _ := lru.New[account, decaying](maxAccounts) // It fails only for a size below 1.
	return &usage{accounts: accounts}
}

func (u *usage) read(a account) time.Duration {
	d, _ := u.accounts.Get(a)
	return time.Duration(float64(d.used) * math.Exp2(-float64(time.Since(d.at))/float64(usageHalfLife)))
}

// of returns the value of sample.Request.Used for a job.
func (u *usage) of(spec *eventv1.JobSpec) time.Duration {
	own := account{tenant: spec.GetTenant(), pipeline: spec.GetPipeline()}
	return u.read(account{tenant: own.tenant}) + u.read(own)/pipelineDivisor
}

func (u *usage) charge(spec *eventv1.JobSpec, used time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, pipeline := range slices.Compact([]string{"", spec.GetPipeline()}) {
		a := account{tenant: spec.GetTenant(), pipeline: pipeline}
		u.accounts.Add(a, decaying{used: u.read(a) + used, at: time.Now()})
	}
}
