// Package chains submits the segments of long jobs, and reports their outcomes to those jobs; see package segment.
//
// It keeps nothing that must survive a crash. A job repeats AdvanceChain whenever it is loaded, the ID of its next
// segment follows from its facts, and it ignores a report that is out of date.
package chains

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// maxSteps is the number of chains that advance at once. Each holds the end of a state in memory.
	maxSteps = 16
	// retryPause follows a step that has failed.
	retryPause = time.Second
	// pollInterval is the time between two looks at a segment in a cluster, where its notification may be lost.
	pollInterval = 30 * time.Second
)

// Host is the part of the host that a Runner uses. Package checks documents these methods.
type Host interface {
	Perform(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error)
	Inspect(ctx context.Context, to actors.Address) (state any, rev uint64, err error)
	Near(to actors.Address) bool
}

// Config holds the fields of host.Config that a Runner needs.
type Config struct {
	Log        events.Log
	Blobs      stored.Blobs
	Logger     *slog.Logger
	Clustered  bool
	Distrusted func(worker []byte, since events.Position) bool
}

// A Runner runs the effects of chains. Those of one job run one at a time. It is safe for concurrent use.
type Runner struct {
	cfg  Config
	host Host
	wake chan struct{} // has capacity maxSteps
	// exhausted holds the jobs that have nothing more to take over. Forgetting one costs some reads.
	exhausted *lru.Cache[string, struct{}]

	mu     sync.Mutex
	jobs   map[string]*work // has an entry while a job is queued or has a step running
	queue  []string
	polled map[string]bool // the jobs that are reopened after pollInterval
}

// work holds the effects of a job that have not started. A later chain replaces an earlier one.
type work struct {
	cancel []string
	chain  *segment.Chain
}

// New returns a runner, which queues effects until Run is called.
func New(cfg Config, host Host) *Runner {
	exhausted, _ := lru.New[string, struct{}](1 << 16) // It fails only for a size below 1.
	return &Runner{
		cfg: cfg, host: host, wake: make(chan struct{}, maxSteps), exhausted: exhausted,
		jobs: map[string]*work{}, polled: map[string]bool{},
	}
}

// Advance queues an effect. It does not block.
func (r *Runner) Advance(x actors.AdvanceChain) {
	r.change(x.Chain.Job, func(w *work) {
		if w.chain == nil || w.chain.Serial <= x.Chain.Serial {
			w.chain = &x.Chain
		}
	})
}

// Cancel queues an effect. It does not block.
func (r *Runner) Cancel(x actors.CancelSegment) {
	r.change(x.Job, func(w *work) {
		if !slices.Contains(w.cancel, x.Segment) {
			w.cancel = append(w.cancel, x.Segment)
		}
	})
}

func (r *Runner) change(id string, edit func(*work)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.jobs[id] == nil {
		r.jobs[id] = new(work)
		r.enqueue(id)
	}
	edit(r.jobs[id])
}

// enqueue requires mu.
func (r *Runner) enqueue(id string) {
	r.queue = append(r.queue, id)
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// take returns the next job and its work, or an empty ID. The caller MUST then call finish.
func (r *Runner) take() (id string, w work) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) == 0 {
		return "", w
	}
	id = r.queue[0]
	r.queue = r.queue[1:]
	w = *r.jobs[id]
	r.jobs[id] = new(work)
	return id, w
}

func (r *Runner) finish(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if w := r.jobs[id]; w.chain != nil || len(w.cancel) > 0 {
		r.enqueue(id)
	} else {
		delete(r.jobs, id)
	}
}

// Run returns when ctx is done and all steps have ended.
func (r *Runner) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for range maxSteps {
		wg.Go(func() { r.serve(ctx) })
	}
	for ctxtime.Sleep(ctx, pollInterval) == nil {
		r.mu.Lock()
		ids := slices.Collect(maps.Keys(r.polled))
		clear(r.polled)
		r.mu.Unlock()
		for _, id := range ids {
			r.reopen(ctx, id)
		}
	}
	wg.Wait()
}

func (r *Runner) serve(ctx context.Context) {
	for ctx.Err() == nil {
		if id, w := r.take(); id != "" {
			r.step(ctx, id, w)
			r.finish(id)
			continue
		}
		select {
		case <-r.wake:
		case <-ctx.Done():
		}
	}
}

func (r *Runner) step(ctx context.Context, id string, w work) {
	var err error
	if w.chain != nil && !slices.Contains(w.cancel, w.chain.NextJob()) {
		err = r.advance(ctx, *w.chain)
	}
	for _, unneeded := range w.cancel {
		err = errors.Join(err, r.cancel(ctx, unneeded))
	}
	if err != nil && ctx.Err() == nil {
		r.cfg.Logger.Warn("cannot continue a job's segments; trying again", "job", id, "error", err)
		time.AfterFunc(retryPause, func() { r.reopen(ctx, id) })
	}
}

// reopen makes a job repeat its effects.
func (r *Runner) reopen(ctx context.Context, id string) {
	if ctx.Err() != nil || !r.host.Near(actors.JobAddress(id)) {
		return
	}
	if r.command(ctx, id, &eventv1.Command{Kind: &eventv1.Command_ReopenJob{ReopenJob: &eventv1.ReopenJob{}}}) != nil {
		r.poll(id)
	}
}

func (r *Runner) poll(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.polled[id] = true
}
