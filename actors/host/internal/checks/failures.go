package checks

import (
	"context"
	"crypto/sha256"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/policy"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	failureQueueSize = 64
	// maxFailureWait limits a failure's time in the queue. Counted later, it could appear to be part
	// of a series that agreed results have interrupted.
	maxFailureWait = 10 * time.Second
	// failureRest is the length of the pause after a run of the referee, as a multiple of the run's
	// time. Failures thus take at most a tenth of the time of one sandbox.
	failureRest = 9
	// downloadMemory is the time without timeouts after which a worker may need to download again.
	downloadMemory = 10 * time.Minute
	maxDownloads   = 4096
)

// Failures has the referee confirm that workers lost tasks through their own fault. The next
// worker's result does not show that, because it may come from a colluder. A failure that is not
// confirmed, for whatever reason, does not count.
type Failures struct {
	cfg       *Config
	queue     chan failure
	downloads map[download]timeouts // owned by run
}

type failure struct {
	count  actors.CountWork
	spec   *eventv1.JobSpec
	queued time.Time
}

// A download is a worker's download of a job's module and shared data, which are named by one hash.
type download struct {
	worker string
	blobs  [32]byte
}

// timeouts describes a series of tasks that needed the same download and timed out.
type timeouts struct {
	doneUs int64 // when the download would have ended on the slowest link
	lastUs int64 // when the latest of the tasks was assigned
}

func newFailures(cfg *Config) *Failures {
	return &Failures{cfg: cfg, queue: make(chan failure, failureQueueSize), downloads: map[download]timeouts{}}
}

// Confirm queues a count whose Redo is set, and passes it to Config.Confirmed if the referee
// confirms it. If the queue is full the count is dropped: a worker that keeps failing causes more.
func (f *Failures) Confirm(x actors.CountWork, spec *eventv1.JobSpec) {
	if f.cfg.Referee == nil || f.cfg.Policy().GetAdmission().GetQuarantine().GetDisabled() {
		return
	}
	select {
	case f.queue <- failure{count: x, spec: spec, queued: time.Now()}:
	default:
	}
}

func (f *Failures) run(ctx context.Context) {
	for {
		select {
		case x := <-f.queue:
			if time.Since(x.queued) <= maxFailureWait && !f.mayBeDownloading(ctx, x) {
				f.recompute(ctx, x)
			}
		case <-ctx.Done():
			return
		}
	}
}

// recompute confirms a failure if the referee quickly gets the same result as the next worker.
func (f *Failures) recompute(ctx context.Context, x failure) {
	begin := time.Now()
	r := f.cfg.Referee.Run(ctx, x.spec, true)
	took, redo := time.Since(begin), x.count.Redo
	if r.GetOutcome() == eventv1.RefereeOutcome_REFEREE_OUTCOME_DECIDED && took.Milliseconds() <= int64(redo.EasyMs) &&
		quorum.Checksum(r.Status, r.Fuel, r.Output) == quorum.Checksum(redo.Result.Status, redo.Result.Fuel,
			redo.Result.Output) {
		f.cfg.Confirmed(x.count)
	}
	_ = ctxtime.Sleep(ctx, failureRest*took) // run notices the end of ctx.
}

// mayBeDownloading reports whether the failure is a timeout that the download of the job's module
// and shared data may explain. It assumes that the download began with the first such timeout.
func (f *Failures) mayBeDownloading(ctx context.Context, x failure) bool {
	if !x.count.Redo.TimedOut {
		return false
	}
	names := sha256.New()
	names.Write(x.spec.Module)
	var size uint64
	for _, blob := range x.spec.Shared {
		names.Write(blob.GetSha256())
		size += blob.GetSize()
	}
	key := download{worker: string(x.count.Worker), blobs: [32]byte(names.Sum(nil))}
	atUs := x.count.FailedAtUs
	t, known := f.downloads[key]
	if !known || atUs-t.lastUs > downloadMemory.Microseconds() {
		module, ok := f.moduleSize(ctx, x.spec)
		if !ok {
			return true
		}
		if len(f.downloads) >= maxDownloads {
			clear(f.downloads) // This only gives the workers more time.
		}
		t.doneUs = atUs + int64((size+module)/policy.MinTransferRate+1)*1_000_000
	}
	t.lastUs = max(t.lastUs, atUs)
	f.downloads[key] = t
	return atUs < t.doneUs
}

func (f *Failures) moduleSize(ctx context.Context, spec *eventv1.JobSpec) (size uint64, ok bool) {
	if f.cfg.Blobs == nil || len(spec.Module) != sha256.Size {
		return 0, false
	}
	if store, ok := f.cfg.Blobs.(blobSizer); ok {
		n, err := store.Size(ctx, [32]byte(spec.Module))
		return uint64(n), err == nil
	}
	module, err := f.cfg.Blobs.Get(ctx, [32]byte(spec.Module))
	return uint64(len(module)), err == nil
}
