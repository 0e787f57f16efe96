// Package leaderboard counts the verified work of each worker, and serves the public pages: the leaderboard and the
// project's page (fleetpage.go).
//
// A result counts when a verdict accepts it, unless nothing was compared with it and no bound covers it. Ringers and
// recomputations count like other jobs, so that the counts do not identify them. A result stops counting when its job
// corrects the verdict, or when a pipeline replaces it by a different result of the same computation. The work of a
// banned worker is omitted until the worker is reinstated.
//
// The counts depend only on the log, so all members of a cluster arrive at the same ones, and the deletion of content
// does not change them. They are kept apart from the read model, which prunes old jobs and workers and is upgraded
// without reading the log again. Memory grows with the open jobs, the workers that have had a verified result, and the
// wrong verdicts that only a pipeline has corrected. Everything else is read from the log when it is needed.
//
// This package is not offered to other programs, and may change in any release.
package leaderboard

import (
	"bytes"
	"context"
	"encoding/gob"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const format = "contributions 1"

// state is the content of the checkpoint, for which its fields and theirs are exported.
type state struct {
	Workers map[string]*contributor // by key
	Open    map[string]*job         // by ID
	Revoked map[string]bool         // the jobs whose current verdict a pipeline has replaced
}

func newState() state {
	return state{Workers: map[string]*contributor{}, Open: map[string]*job{}, Revoked: map[string]bool{}}
}

// An Index is the projection. It is safe for concurrent use.
type Index struct {
	log       logread.StreamReader
	file      *saved.Snapshot
	pipelines *lru.Cache[string, *chunkJobs] // used only by Apply and Reset

	// mu guards the fields below. Only Apply and Reset change them, so those may read them without it. It is never
	// held while the log is read.
	mu     sync.Mutex
	at     events.Position
	anchor saved.Anchor
	state  state
}

var _ projections.Projection = (*Index)(nil)

// Open loads the checkpoint at path. Without a usable one, the index starts at the log's horizon or beginning. An empty
// path disables checkpoints.
func Open(ctx context.Context, path string, log logread.StreamReader, logger *slog.Logger) (*Index, error) {
	x := &Index{log: log}
	x.pipelines, _ = lru.New[string, *chunkJobs](cachedPipelines) // New fails only for a size below one.
	cfg := saved.Config{Path: path, Format: format, Base: "contributions", Log: log, Logger: logger}
	x.file = saved.NewSnapshot(cfg, 0, x.encode)
	if err := x.load(ctx, x.file.Load); err != nil {
		return nil, err
	}
	return x, nil
}

// load replaces the state by the one that a method of x.file reads.
func (x *Index) load(ctx context.Context, read func(context.Context, func([]byte) error) (saved.Anchor, error)) error {
	var loaded state
	anchor, err := read(ctx, func(data []byte) error {
		loaded = newState()
		return gob.NewDecoder(bytes.NewReader(data)).Decode(&loaded)
	})
	if err != nil {
		return err
	}
	if anchor.Pos == 0 {
		loaded = newState()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.state = loaded
	x.anchor = anchor
	x.at = anchor.Pos
	x.pipelines.Purge()
	return nil
}

// BaseState returns the state for the base of a log from which history is dropped.
func (x *Index) BaseState() (logread.State, error) { return x.file.BaseState() }

func (x *Index) encode() (saved.Anchor, []byte, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	var b bytes.Buffer
	err := gob.NewEncoder(&b).Encode(x.state)
	return x.anchor, b.Bytes(), err
}

// Save writes the checkpoint now.
func (x *Index) Save() error { return x.file.Save() }

// Name returns "contributions".
func (x *Index) Name() string { return "contributions" }

// Batch limits the projection to ten batches per second, unless they are full.
func (x *Index) Batch() projections.Batch {
	return projections.Batch{MinCoalesce: 100 * time.Millisecond}
}

// Filter matches the facts about results, their corrections, names and bans.
func (x *Index) Filter() events.Filter {
	return saved.WithAnchors(
		"JobSubmitted", "JobRequeued", "ReplicaReturned", "TaskVerified", "JobDeadLettered", "JobCancelled",
		"JobsSettled", "RecomputationEnded", "ProfileReported", "WorkerBanned", "WorkerReinstated",
		"WorkerNameModerated",
	).WithGaps()
}

// Position returns the log position up to which events have been applied.
func (x *Index) Position() events.Position {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.at
}

// Reset returns the projection to the horizon, or empties it.
func (x *Index) Reset(ctx context.Context) error { return x.load(ctx, x.file.LoadBase) }

// Apply applies a batch. If a read of the log fails, the earlier records stay applied, and a retry skips them.
func (x *Index) Apply(ctx context.Context, batch []events.Record, upTo events.Position) error {
	facts, err := projections.FactsAfterHorizon(batch)
	if err != nil {
		return err
	}
	for i, fact := range facts {
		if batch[i].Pos <= x.anchor.Pos {
			continue
		}
		if err := x.apply(ctx, &batch[i], fact); err != nil {
			return err
		}
	}
	x.mu.Lock()
	x.at = upTo
	x.mu.Unlock()
	x.file.Changed(len(batch))
	return nil
}

// apply reads what one fact needs from the log, and then changes the state together with its anchor.
func (x *Index) apply(ctx context.Context, r *events.Record, fact events.Fact) error {
	entityType, id, _ := strings.Cut(r.Stream, "-")
	var earlier *job
	var changes []change
	var err error
	switch f := fact.(type) {
	case *eventv1.TaskVerified, *eventv1.JobDeadLettered, *eventv1.JobRequeued:
		earlier, changes, err = x.changesOfJob(ctx, id, r.Pos, fact)
	case *eventv1.JobsSettled:
		changes, err = x.changesOfChunks(ctx, id, r, f.Stage, corrections(f))
	case *eventv1.RecomputationEnded:
		changes, err = x.changesOfChunks(ctx, id, r, f.Stage, f.Jobs)
	}
	if err != nil {
		return err
	}
	newcomers, err := x.readNewcomers(ctx, changes, r.Pos)
	if err != nil {
		return err
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	maps.Copy(x.state.Workers, newcomers)
	for _, c := range changes {
		x.state.count(c)
	}
	switch entityType {
	case actors.JobType:
		x.state.evolveJob(id, earlier, fact)
	case actors.WorkerType:
		x.state.evolveWorker(id, fact)
	}
	if moved, ok := fact.(*eventv1.HorizonMoved); ok {
		x.forget(moved)
	}
	x.anchor = saved.AnchorOf(r)
	return nil
}

// forget removes what is kept about dropped jobs and pipelines, whose IDs may be used again. The counts stay.
func (x *Index) forget(moved *eventv1.HorizonMoved) {
	for _, id := range moved.Jobs {
		delete(x.state.Revoked, id)
	}
	for _, stream := range moved.Streams {
		x.pipelines.Remove(stream)
	}
}
