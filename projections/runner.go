package projections

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/shardy-network/orchestrator/events"
)

// Log is the part of the event log that projections read.
type Log interface {
	Tail(ctx context.Context, after events.Position, f events.Filter) iter.Seq2[events.Tick, error]
	Head(ctx context.Context) (events.Position, error)
}

// Projection is a read model. The runner calls Apply and Reset from one goroutine at a time.
type Projection interface {
	// Name returns a name that is unique among the projections of a runner.
	Name() string
	// Filter returns the filter for the events that Apply receives. It MUST NOT change.
	Filter() events.Filter
	// Position returns the position up to which all events have been applied. After a restart the
	// runner resumes from there, so it MUST be stored atomically with the data that Apply writes.
	// It may be stored later than the data if Apply tolerates seeing an event twice.
	Position() events.Position
	// Apply applies a batch of events in order. Every event up to upTo is in this batch, was in an
	// earlier one, or did not pass the filter. If Apply returns nil, Position MUST return upTo. If
	// it fails, it MUST have changed nothing. It MUST NOT retain the slice or modify the contents
	// of the records, which other projections share.
	Apply(ctx context.Context, batch []events.Record, upTo events.Position) error
	// Reset discards all state, so that Position returns zero. If history was dropped from the log, it may instead
	// load the state at the horizon. The runner also calls it if events are dropped before the projection has read them.
	Reset(ctx context.Context) error
}

// Batch is a projection's preferred batch size under load. If Records or Bytes is zero, the
// runner's limit applies.
type Batch struct {
	Records, Bytes int
	// MaxCoalesce limits how long a batch waits for more records. Up to this limit, a batch waits
	// 100 times as long as the previous Apply took. It does not wait while a caller is in WaitFor.
	MaxCoalesce time.Duration
	// MinCoalesce is the minimum time that a batch waits for more records, unless a caller is in
	// WaitFor.
	MinCoalesce time.Duration
}

// Batcher is implemented by a projection that chooses its own batch size.
type Batcher interface{ Batch() Batch }

// ForeignReader is implemented by a projection that may receive the records of other applications
// despite [Options.OwnStreams].
type ForeignReader interface{ ReadsForeign() bool }

// Lazy is implemented by a projection that accumulates records in memory before it writes. This
// suits a projection that writes less per record when batches are large, and whose accumulated
// state is smaller than the records. The runner passes several batches to Fold and then calls Apply
// with an empty batch.
type Lazy interface {
	// Fold accumulates events in memory without changing Position. The next Apply writes them. Fold
	// reports whether that Apply is due. The rules for the slice are the same as for Apply.
	Fold(ctx context.Context, batch []events.Record) (full bool)
	// Unfold discards the events that were folded but not applied.
	Unfold()
}

// Skipper is implemented by a projection that has no use for history, such as one that counts events. If events are
// dropped before it has read them, the runner calls SkipTo instead of Reset.
type Skipper interface {
	// SkipTo advances Position to the log's horizon without applying the records up to there.
	SkipTo(horizon events.Position)
}

// Loser is implemented by a projection that can discover, between two batches, that it has lost
// data that it had already applied.
type Loser interface {
	// Lost returns a channel that is closed when data has been lost. Call it again after a recovery
	// to get a new channel.
	Lost() <-chan struct{}
	// Recover prepares the projection to apply the lost events again, and moves Position back. The
	// runner never calls it concurrently with Apply, and resumes reading from the new position.
	Recover(ctx context.Context) error
}

var (
	// ErrNoProjection is returned if the runner has no projection with the given name.
	ErrNoProjection = errors.New("no such projection")
	// errStalled stops a tail that stays behind the head of the log without reporting an error.
	errStalled = errors.New("log tail stalled behind the head of the log")
	// errRebuild stops a tail so that the projection can be reset.
	errRebuild = errors.New("rebuild requested")
	// errLost stops a tail so that the projection can recover.
	errLost = errors.New("projection lost data that it had already applied")
)

// Options configures a Runner. The zero value suits most uses.
type Options struct {
	// MaxBatch limits the number of records in one batch, and the number read ahead. Default: 512.
	MaxBatch int
	// MaxBatchBytes limits the size of the data and metadata of those records. Default: 8 MiB.
	MaxBatchBytes int
	// Coalesce is how long a small batch waits for more records, unless a caller is in WaitFor. A
	// negative value disables all such waiting. Default: 2 ms.
	Coalesce time.Duration
	// Watch is how often the position of a tail is compared with the head of the log, and the shortest interval
	// between two refreshes of a Standby. Default: 5 s.
	Watch time.Duration
	// MinBackoff and MaxBackoff bound the delay after a failure, which doubles with each retry.
	// Default: 50 ms and 5 s.
	MinBackoff, MaxBackoff time.Duration
	// Logger receives failures. Default: slog.Default().
	Logger *slog.Logger
	// OwnStreams withholds the records of other applications from the projections, even if their
	// types are named like facts. A projection then receives gaps only if its filter lists events.GapType.
	OwnStreams bool

	minCoalesce, maxCoalesce time.Duration // set from the projection's Batch method
}

// forProjection returns the options with the preferences of p applied.
func (o Options) forProjection(p Projection) Options {
	if f, ok := p.(ForeignReader); ok && f.ReadsForeign() {
		o.OwnStreams = false
	}
	if l, ok := p.(Batcher); ok {
		b := l.Batch()
		if b.Records > 0 {
			o.MaxBatch = b.Records
		}
		if b.Bytes > 0 {
			o.MaxBatchBytes = b.Bytes
		}
		o.minCoalesce, o.maxCoalesce = b.MinCoalesce, b.MaxCoalesce
	}
	return o
}

func (o Options) withDefaults() Options {
	if o.MaxBatch <= 0 {
		o.MaxBatch = 512
	}
	if o.MaxBatchBytes <= 0 {
		o.MaxBatchBytes = 8 << 20
	}
	if o.Coalesce == 0 {
		o.Coalesce = 2 * time.Millisecond
	}
	if o.Watch <= 0 {
		o.Watch = 5 * time.Second
	}
	if o.MinBackoff <= 0 {
		o.MinBackoff = 50 * time.Millisecond
	}
	if o.MaxBackoff < o.MinBackoff {
		o.MaxBackoff = max(5*time.Second, o.MinBackoff)
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	return o
}

// Runner keeps projections up to date.
type Runner struct {
	log  Log
	opts Options
	runs []*projectionRun
	feed *feed // nil if there are fewer than two projections
}

// NewRunner returns a runner for the given projections, whose names must be distinct.
func NewRunner(log Log, opts Options, ps ...Projection) (*Runner, error) {
	r := &Runner{log: log, opts: opts.withDefaults()}
	for _, p := range ps {
		if _, err := r.find(p.Name()); err == nil {
			return nil, fmt.Errorf("two projections are named %q", p.Name())
		}
		r.runs = append(r.runs, newProjectionRun(p, log, r.opts))
	}
	if len(ps) > 1 {
		r.feed = newFeed(log, feedRecords, feedBytes)
		var shared []events.Filter
		for _, run := range r.runs {
			// The feed would keep reading the events of a Standby that rests.
			if _, standby := run.p.(Standby); !standby && shareable(run.p.Filter()) {
				run.feed = r.feed
				shared = append(shared, run.p.Filter())
			}
		}
		r.feed.filter = union(shared)
	}
	return r, nil
}

// Run runs the projections. It returns nil when ctx is done, and events.ErrClosed when the log is
// closed. Other failures are logged, reported by Status and retried.
func (r *Runner) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	if r.feed != nil {
		var feeding sync.WaitGroup
		feeding.Go(func() { r.feed.loop(ctx) })
		defer feeding.Wait()
		defer cancel()
	}
	closed := make([]bool, len(r.runs))
	for i, run := range r.runs {
		wg.Go(func() {
			if errors.Is(run.loop(ctx), events.ErrClosed) {
				closed[i] = true
				cancel()
			}
		})
	}
	wg.Wait()
	if slices.Contains(closed, true) {
		return events.ErrClosed
	}
	return nil
}

func (r *Runner) find(name string) (*projectionRun, error) {
	for _, run := range r.runs {
		if run.p.Name() == name {
			return run, nil
		}
	}
	return nil, fmt.Errorf("%w: %q", ErrNoProjection, name)
}

// WaitFor waits until the named projection has applied all events up to pos.
func (r *Runner) WaitFor(ctx context.Context, name string, pos events.Position) error {
	run, err := r.find(name)
	if err != nil {
		return err
	}
	return run.waitFor(ctx, pos)
}

// Rebuild resets the named projection and replays the log into it. It returns when the replay has
// begun; use WaitFor to wait for its end.
func (r *Runner) Rebuild(ctx context.Context, name string) error {
	run, err := r.find(name)
	if err != nil {
		return err
	}
	return run.rebuild(ctx)
}

// Status describes the progress and health of a projection.
type Status struct {
	Name     string
	Position events.Position // the position up to which events have been applied
	Head     events.Position // the head of the log at the watchdog's last check
	Live     bool            // whether the projection has reached the end of the log and follows it
	Resting  bool            // whether the projection is a Standby that does not follow the log now
	Behind   time.Duration   // how long the projection has been behind Head; 0 if it is not
	// Lag is the age of the oldest event that is known to be waiting for the projection, or 0 if there is
	// none. Use it rather than Head minus Position, whose unit depends on the log.
	Lag      time.Duration
	Records  uint64 // the number of records that this runner has applied
	Batches  uint64
	Rate     float64       // records per second, averaged over the last 10 seconds
	Busy     time.Duration // the total time spent in Apply and Fold
	Applied  time.Time     // when the last non-empty batch was applied; zero if none was
	Restarts uint64        // the number of restarts after failures
	Err      error         // the last failure; nil again once a batch is applied or the tail is live
	LastErr  error         // the last failure; never cleared
	LastFail time.Time     // the time of LastErr
	Rebuilds uint64        // the number of rebuilds that have begun
}

// Status returns the status of each projection, in the order in which they were passed to
// NewRunner.
func (r *Runner) Status() []Status {
	all := make([]Status, len(r.runs))
	for i, run := range r.runs {
		all[i] = run.report()
	}
	return all
}
