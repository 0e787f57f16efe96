package tenants

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A Day is a UTC day, counted from the Unix epoch.
type Day int64

const dayUs = int64(24 * time.Hour / time.Microsecond)

// Today returns the current UTC day.
func Today() Day { return dayOf(time.Now().UnixMicro()) }

func dayOf(us int64) Day { return Day(us / dayUs) }

// ParseDay parses a date of the form YYYY-MM-DD.
func ParseDay(text string) (Day, error) {
	t, err := time.Parse(time.DateOnly, text)
	return dayOf(t.UnixMicro()), err
}

// Time returns the beginning of the day.
func (d Day) Time() time.Time { return time.UnixMicro(int64(d) * dayUs).UTC() }

func (d Day) String() string { return d.Time().Format(time.DateOnly) }

// Counts is a tenant's usage in some period. The message shardy.operator.v1.Usage defines the fields.
type Counts struct {
	Submitted, Verified, DeadLettered, Cancelled, Reused uint64
	VerifiedFuel, FailedFuel, ReplicaFuel                uint64
	BytesIn, BytesOut                                    uint64
}

// Fuel returns the fuel that counts towards the quota. It is decided by verdicts.
func (c Counts) Fuel() uint64 { return sum(c.VerifiedFuel, c.FailedFuel) }

func (c Counts) plus(o Counts) Counts {
	return Counts{
		Submitted:    c.Submitted + o.Submitted,
		Verified:     c.Verified + o.Verified,
		DeadLettered: c.DeadLettered + o.DeadLettered,
		Cancelled:    c.Cancelled + o.Cancelled,
		Reused:       c.Reused + o.Reused,
		VerifiedFuel: sum(c.VerifiedFuel, o.VerifiedFuel),
		FailedFuel: sum(c.FailedFuel,
			o.FailedFuel),
		ReplicaFuel: sum(c.ReplicaFuel, o.ReplicaFuel),
		BytesIn:     sum(c.BytesIn, o.BytesIn),
		BytesOut:    sum(c.BytesOut, o.BytesOut),
	}
}

// sum adds without overflow, because some operands are claims of clients or workers.
func sum(a, b uint64) uint64 { return a + min(b, math.MaxUint64-a) }

// An account is the usage of one tenant.
type account struct {
	open  uint64
	total Counts
	days  map[Day]Counts
}

// An openJob is the current round of a job. Its fields are exported for the checkpoint.
type openJob struct {
	Tenant      string
	ReplicaFuel uint64
	Failures    []failedRun // replaced, never modified
	// A job in segments counts as one job, with its input and output. Its fuel is counted as each segment ends.
	Chained, Segment bool
}

// A failedRun is a result that may become the job's verdict of failure.
type failedRun struct {
	Slot    uint32
	Referee bool
	Fuel    uint64
}

// Usage is the projection of the tenants' open jobs, daily usage and settings. It is held in memory and saved to a
// checkpoint file, so that cluster members without a read model have it too. It is safe for concurrent use.
//
// Days are taken from the times in the facts, so every member computes the same figures.
type Usage struct {
	log       projections.StreamReader
	file      *saved.Snapshot
	pipelines *lru.Cache[string, string] // the tenants of pipelines that reuse verdicts
	applied   chan struct{}              // signalled after each batch that has records

	mu       sync.Mutex // guards the fields below
	at       events.Position
	anchor   saved.Anchor
	accounts map[string]*account
	jobs     map[string]openJob                // by ID; only those that have a tenant
	settings map[string]*eventv1.TenantChanged // the latest change, by tenant
	// reservedJobs holds, by tenant, the jobs that this process has admitted and that are not in jobs yet.
	reservedJobs map[string]*reservations
}

var (
	_ projections.Projection = (*Usage)(nil)
	_ projections.Batcher    = (*Usage)(nil)
)

// OpenUsage loads the projection from the checkpoint at path. If that is missing, damaged or belongs to another log,
// the projection is rebuilt from the log. An empty path disables checkpoints.
func OpenUsage(ctx context.Context, path string, log projections.StreamReader, logger *slog.Logger) (*Usage, error) {
	u := &Usage{log: log, applied: make(chan struct{}, 1), reservedJobs: map[string]*reservations{}}
	u.pipelines, _ = lru.New[string, string](1024) // New fails only for a size below one.
	cfg := saved.Config{Path: path, Format: checkpointFormat, Base: "usage", Log: log, Logger: logger}
	u.file = saved.NewSnapshot(cfg, 0, u.encode)
	if err := u.start(u.file.Load(ctx, u.decode)); err != nil {
		return nil, err
	}
	return u, nil
}

// start completes the loading of a state. The caller must hold u.mu or have exclusive access to u.
func (u *Usage) start(anchor saved.Anchor, err error) error {
	if anchor.Pos == 0 {
		u.clear()
	}
	u.anchor = anchor
	u.at = anchor.Pos
	return err
}

func (u *Usage) clear() {
	u.at = 0
	u.anchor = saved.Anchor{}
	u.accounts = map[string]*account{}
	u.jobs = map[string]openJob{}
	u.settings = map[string]*eventv1.TenantChanged{}
}

// Name returns "usage".
func (u *Usage) Name() string { return "usage" }

// Batch limits the projection to ten batches per second. This is also the delay with which the fuel quota stops jobs.
func (u *Usage) Batch() projections.Batch {
	return projections.Batch{MinCoalesce: 100 * time.Millisecond}
}

// Filter matches the facts that open and end jobs, report fuel or change settings.
func (u *Usage) Filter() events.Filter {
	return saved.WithAnchors(
		"JobSubmitted", "JobRequeued", "ReplicaReturned", "RefereeDecided", "TaskVerified", "JobDeadLettered", "JobCancelled",
		"VerdictReused", "TenantChanged",
	).WithGaps()
}

// Position returns the log position up to which events have been applied.
func (u *Usage) Position() events.Position {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.at
}

// Reset returns the projection to the horizon, or empties it.
func (u *Usage) Reset(ctx context.Context) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.start(u.file.LoadBase(ctx, u.decode))
}

// Apply applies a batch.
func (u *Usage) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	facts, err := projections.FactsAfterHorizon(batch)
	if err != nil {
		return err
	}
	reopened, err := u.lookUp(ctx, batch, facts)
	if err != nil {
		return err
	}
	u.mu.Lock()
	for i, fact := range facts {
		r := &batch[i]
		u.apply(strings.TrimPrefix(r.Stream, actors.JobType+"-"), fact, reopened[i])
	}
	if len(batch) > 0 {
		u.anchor = saved.AnchorOf(&batch[len(batch)-1])
	}
	u.at = upTo
	u.mu.Unlock()
	if len(batch) > 0 {
		select {
		case u.applied <- struct{}{}:
		default:
		}
	}
	u.file.Changed(len(batch))
	return nil
}

// An endedJob holds what a fact about a job that is no longer open does not say itself.
type endedJob struct {
	tenant     string
	spec       *eventv1.JobSpec // of a requeued job
	atUs       int64
	overcharge uint64 // the fuel by which a corrected verdict was too high
}

// lookUp reads the tenants of the jobs that are requeued, reused or corrected.
// The result is keyed by the index in the batch.
func (u *Usage) lookUp(ctx context.Context, batch []events.Record, facts []events.Fact) (map[int]endedJob, error) {
	found := map[int]endedJob{}
	for i, fact := range facts {
		switch f := fact.(type) {
		case *eventv1.JobRequeued:
			spec, err := readSpec(ctx, u.log, batch[i].Stream)
			if err != nil {
				return nil, err
			}
			found[i] = endedJob{spec: spec}
		case *eventv1.TaskVerified, *eventv1.JobDeadLettered:
			if !events.Corrects(f) {
				continue
			}
			ended, err := readOvercharge(ctx, u.log, &batch[i])
			if err != nil {
				return nil, err
			}
			found[i] = ended
		case *eventv1.VerdictReused:
			name, ok := u.pipelines.Get(f.Pipeline)
			if !ok { // A verdict is reused only within its tenant.
				spec, err := readSpec(ctx, u.log, batch[i].Stream)
				if err != nil {
					return nil, err
				}
				name = spec.GetTenant()
				u.pipelines.Add(f.Pipeline, name)
			}
			envelope, err := events.DecodeEnvelope(batch[i])
			if err != nil {
				return nil, err
			}
			found[i] = endedJob{tenant: name, atUs: envelope.GetCommand().GetAtUs()}
		}
	}
	return found, nil
}

// readSpec returns the spec of the job with the given stream, or nil if there is no such job.
func readSpec(ctx context.Context, log projections.StreamReader, stream string) (*eventv1.JobSpec, error) {
	first, err := logread.Deletable(log, stream).FirstFact(ctx)
	submitted, _ := first.Fact.(*eventv1.JobSubmitted)
	return submitted.GetSpec(), err
}

func (u *Usage) apply(id string, fact events.Fact, ended endedJob) {
	u.refund(ended)
	switch f := fact.(type) {
	case *eventv1.TenantChanged:
		u.settings[f.Tenant] = f
	case *eventv1.JobSubmitted:
		if f.Spec.GetRecomputation() > 0 { // The tenant was charged for the chunk's first job.
			u.reservedJobs[f.Spec.Tenant].remove(id)
			return
		}
		u.open(id, f.Spec, f.AtUs)
	case *eventv1.JobRequeued:
		u.open(id, ended.spec, f.AtUs)
	case *eventv1.VerdictReused:
		if ended.tenant != "" {
			u.count(ended.tenant, ended.atUs, Counts{Reused: 1})
		}
	case *eventv1.ReplicaReturned:
		u.noteRun(id, f.Fuel, f.Status, f.Misfit, failedRun{Slot: f.Slot, Fuel: f.Fuel})
	case *eventv1.RefereeDecided:
		if f.Outcome == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED {
			u.noteRun(id, 0, f.Status, f.Misfit, failedRun{Referee: true, Fuel: f.Fuel})
		}
	case *eventv1.TaskVerified:
		u.end(id, f.AtUs, Counts{Verified: 1, VerifiedFuel: f.Fuel, BytesOut: f.Output.GetSize()})
	case *eventv1.JobDeadLettered:
		u.end(id, f.AtUs, Counts{DeadLettered: 1, FailedFuel: u.jobs[id].failedFuel(f)})
	case *eventv1.JobCancelled:
		u.end(id, f.AtUs, Counts{Cancelled: 1})
	}
}

// open begins a round of a job. Ringers and the referee's checks have no tenant, and are not counted.
func (u *Usage) open(id string, spec *eventv1.JobSpec, atUs int64) {
	name := spec.GetTenant()
	if _, open := u.jobs[id]; open || name == "" {
		return
	}
	if spec.Segment == nil {
		u.count(name, atUs, Counts{Submitted: 1, BytesIn: spec.Input.GetSize()}).open++
	}
	u.jobs[strings.Clone(id)] = openJob{Tenant: name, Chained: segment.Chained(spec), Segment: spec.Segment != nil}
	u.reservedJobs[name].remove(id)
}

func (u *Usage) noteRun(
	id string, replicaFuel uint64, status eventv1.ResultStatus, misfit eventv1.OutputMisfit, run failedRun,
) {
	j, open := u.jobs[id]
	if !open {
		return
	}
	j.ReplicaFuel = sum(j.ReplicaFuel, replicaFuel)
	if status != eventv1.ResultStatus_RESULT_STATUS_OK || misfit != 0 {
		j.Failures = append(slices.Clip(j.Failures), run)
	}
	u.jobs[strings.Clone(id)] = j
}

// failedFuel returns the fuel of the failure that a dead letter's verdict has accepted, if there is one.
func (j openJob) failedFuel(f *eventv1.JobDeadLettered) uint64 {
	for _, run := range j.Failures {
		if f.Reason == eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED &&
			(run.Referee || slices.Contains(f.Agreeing, run.Slot)) {
			return run.Fuel
		}
	}
	return 0
}

// end ends a round of a job. A verdict that corrects an earlier one finds the job ended; see refund.
func (u *Usage) end(id string, atUs int64, c Counts) {
	j, open := u.jobs[id]
	if !open {
		return
	}
	delete(u.jobs, id)
	if j.Segment {
		u.count(j.Tenant, atUs, Counts{VerifiedFuel: c.VerifiedFuel, FailedFuel: c.FailedFuel, ReplicaFuel: j.ReplicaFuel})
		return
	}
	if j.Chained {
		c.VerifiedFuel = 0
		c.FailedFuel = 0
	}
	c.ReplicaFuel = j.ReplicaFuel
	u.count(j.Tenant, atUs, c).open--
}

func (u *Usage) count(name string, atUs int64, c Counts) *account {
	a := u.accounts[name]
	if a == nil {
		a = &account{days: map[Day]Counts{}}
		u.accounts[name] = a
	}
	day := dayOf(atUs)
	a.total, a.days[day] = a.total.plus(c), a.days[day].plus(c)
	return a
}

// A Status is the current use of a tenant, with its settings, as far as the projection has read the log.
type Status struct {
	Name         string
	Settings     tenant.Settings
	OpenJobs     uint64
	Today, Total Counts
}

// Status returns the status of a tenant.
func (u *Usage) Status(name string) Status {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.status(name, Today())
}

func (u *Usage) status(name string, today Day) Status {
	s := Status{
		Name:     name,
		Settings: tenant.Resolve(u.settings[name].GetSettings(), u.settings[tenant.Defaults].GetSettings()),
	}
	if a := u.accounts[name]; a != nil {
		s.OpenJobs = a.open
		s.Today = a.days[today]
		s.Total = a.total
	}
	return s
}

// All returns the status of each tenant that has settings or has had a job, ordered by name.
func (u *Usage) All() []Status {
	u.mu.Lock()
	defer u.mu.Unlock()
	names := slices.AppendSeq(slices.Collect(maps.Keys(u.accounts)), maps.Keys(u.settings))
	slices.Sort(names)
	all, today := make([]Status, 0, len(names)), Today()
	for _, name := range slices.Compact(names) {
		if name != tenant.Defaults {
			all = append(all, u.status(name, today))
		}
	}
	return all
}

// Days returns a tenant's usage on each day from first to last on which it had any, and the total.
func (u *Usage) Days(name string, first, last Day) (days map[Day]Counts, total Counts) {
	u.mu.Lock()
	defer u.mu.Unlock()
	days = map[Day]Counts{}
	if a := u.accounts[name]; a != nil {
		for day, c := range a.days {
			if day >= first && day <= last {
				days[day], total = c, total.plus(c)
			}
		}
	}
	return days, total
}

// Latest returns the latest change of a tenant's own settings, or nil if there was none. The caller must not modify it.
func (u *Usage) Latest(name string) *eventv1.TenantChanged {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.settings[name]
}
