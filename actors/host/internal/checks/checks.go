// Package checks runs the host's defences against wrong results that a quorum has not caught, and queues all work for
// the referee.
//
//   - Samples has the referee check a sample of each pipeline, and has the results of caught workers computed again.
//   - FuelClaims has the referee check the results that claim implausibly much fuel, in pipelines with a bound.
//   - Allowances keeps the accounts that bound the accepted wrong results, and randomly selects the verdicts that
//     the referee checks.
//   - Ringers issues verified jobs again to test other workers, and requests spot checks, in which the referee
//     recomputes the same jobs.
//   - Referees queues disputes, checks and reviews, and reports the referee's findings to the jobs.
//   - Failures has the referee confirm the lost tasks that count towards a worker's quarantine.
//
// A review is the referee's check of a verdict that was already accepted. When the referee finds a wrong result, the
// package requests reviews of the latest verdicts that the same worker agreed to.
//
// The decisions are made by the pure packages sample, allowance, ringer and job. This package supplies the keys,
// clocks, queues and goroutines. Its methods are safe for concurrent use, and those without a context do not block.
package checks

import (
	"context"
	"log/slog"
	"sync"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/allowance"
	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Host is the part of the host that the checks use.
type Host interface {
	// Tell sends a command without waiting. done may be nil.
	Tell(to actors.Address, cmd *eventv1.Command, done func(reply any, err error))
	// Do sends a command and waits for the reply. It fails at once if the mailbox is full or the log is unavailable.
	Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error)
	// Perform is like Do, but waits in those cases.
	Perform(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error)
	// Inspect reads an entity's state from the log.
	Inspect(ctx context.Context, to actors.Address) (state any, rev uint64, err error)
	// Near reports whether this process owns an entity.
	Near(to actors.Address) bool
	// OwnedShards returns how many shards this process owns, and how many there are.
	OwnedShards() (owned, total int)
	// UseKey makes the dispatcher seed its placements with a new secret key, whose serial number is
	// opening. It does not block.
	UseKey(key allowance.Key, opening uint32)
	// ChunkSpec returns the spec of the one job that an effect submits.
	ChunkSpec(x actors.SubmitChunks) (*eventv1.JobSpec, error)
	// Avoid calls the dispatcher's method of that name. It does not block.
	Avoid(pipeline string, workers []*eventv1.Party)
	// HasEligibleWorker reports whether a connected worker that is not barred could run the job.
	HasEligibleWorker(ctx context.Context, spec *eventv1.JobSpec, barred []actors.Holder) (bool, error)
}

// Config holds the fields of host.Config that concern the checks. They are documented there, and the host has applied
// their defaults.
type Config struct {
	Log          events.Log
	Node         string
	Logger       *slog.Logger
	Policy       func() *eventv1.Policy
	Referee      Referee
	RefereeQueue int
	RefereeRuns  int
	RingerKey    []byte
	Restores     []string
	Agreed       func(ctx context.Context, worker []byte, most int) ([]string, error)
	Caught       func(ctx context.Context, after events.Position, current bool) ([][]byte, events.Position, error)
	Paid         bool
	Blobs        stored.Blobs

	// Confirmed receives the failures that the referee has confirmed. It must not block.
	Confirmed func(actors.CountWork)
}

// blobSizer is implemented by Blobs that can tell the size of a blob without reading it, as the
// orchestrator's store does. host.Blobs does not require this.
type blobSizer interface {
	Size(ctx context.Context, sum [32]byte) (int64, error)
}

// Checks holds the checks of one host.
type Checks struct {
	Samples    *Samples
	FuelClaims *FuelClaims
	Allowances *Allowances
	Referees   *Referees
	Ringers    *Ringers
	Failures   *Failures

	lookBack *lookBack
	chains   *chainRequests
}

// New returns the checks of a host. They queue their work until Run is called.
func New(cfg Config, host Host) *Checks {
	c := &Checks{Failures: newFailures(&cfg), lookBack: newLookBack(&cfg, host)}
	c.Allowances = newAllowances(&cfg, host, c.lookBack)
	c.Referees = newReferees(&cfg, host, c.Allowances)
	c.Samples = newSamples(&cfg, host, c.Referees)
	c.FuelClaims = newFuelClaims(host, c.Referees)
	c.Ringers = newRingers(&cfg, host, c.Referees)
	c.chains = newChainRequests(c.Referees)
	return c
}

// Observe must be called with durable facts, including those that other members write.
func (c *Checks) Observe(to actors.Address, facts []events.Fact) {
	c.Allowances.Observe(to, facts)
	if to.Room != actors.PipelineType || len(facts) == 0 {
		return
	}
	// A new pipeline may have the ID of one that was dropped from the log, and must not inherit what was learnt there.
	if _, submitted := facts[0].(*eventv1.PipelineSubmitted); submitted {
		c.Referees.failing.Remove(to.ID)
		c.FuelClaims.forget(to.ID)
	}
}

// Request queues a job's request for the referee.
func (c *Checks) Request(x actors.Referee) {
	if x.ClaimedFuel > 0 && c.Referees.cfg.Referee != nil {
		c.FuelClaims.request(x)
		return
	}
	if segment.Chained(x.Spec) {
		c.chains.request(x)
		return
	}
	c.Referees.Request(x)
}

// Run does the background work. It returns when ctx is done and all its goroutines have ended.
func (c *Checks) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, run := range []func(context.Context){
		c.Samples.run, c.Allowances.run, c.Allowances.standings.run, c.Referees.run, c.Ringers.run, c.Failures.run,
		c.lookBack.run, c.FuelClaims.run, c.chains.run,
	} {
		wg.Go(func() { run(ctx) })
	}
	wg.Wait()
}
