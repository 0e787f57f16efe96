package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/projections/readmodel"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A drivenPipeline sends random commands to the pipeline entity, in place of its jobs, its host and its user.
type drivenPipeline struct {
	*rand.Rand
	t        *testing.T
	log      *memlog.Log
	state    pipeline.State
	facts    []events.Fact
	outcomes map[uint32]*eventv1.SettledJob // the last recorded outcome of each chunk of the stage
	seen     map[string]int                 // counts the cases that have occurred
}

// append records facts and applies them to the state.
func (d *drivenPipeline) append(facts ...events.Fact) {
	drafts, err := events.Encode(events.Origin{ID: events.NewCommandID([]byte(d.state.ID), fmt.Append(nil, len(d.facts)))}, facts)
	if err == nil {
		_, err = d.log.Append(d.t.Context(), actors.PipelineAddress(d.state.ID).Stream(), events.Any, drafts...)
	}
	for _, f := range facts {
		if err == nil {
			d.note(f)
			d.state, err = pipeline.Evolve(d.state, f)
		}
	}
	if d.facts = append(d.facts, facts...); err != nil {
		d.t.Fatal(err)
	}
}

func (d *drivenPipeline) note(f events.Fact) {
	d.seen[fmt.Sprint(events.TypeOf(f), " when ", d.state.Phase)]++
	switch f := f.(type) {
	case *eventv1.StageStarted:
		d.outcomes = map[uint32]*eventv1.SettledJob{}
		d.seen[fmt.Sprint("repeats ", f.Repeats)]++
	case *eventv1.PipelineFailed:
		d.seen[fmt.Sprint("tainted ", f.Tainted)]++
	case *eventv1.JobsSettled:
		for _, j := range f.Jobs {
			d.outcomes[j.Chunk] = j
			d.seen[fmt.Sprint("reused ", j.Reused != "", ", corrected ", j.Corrected, ", verified ", j.Verified)]++
		}
	}
}

func (d *drivenPipeline) newID() string { return events.DeriveEntityID(fmt.Append(nil, d.Uint64())) }

func (d *drivenPipeline) blob() *eventv1.BlobRef {
	return &eventv1.BlobRef{Sha256: fmt.Appendf(nil, "%032d", d.Uint64()), Size: 1}
}

// report returns a report about a chunk from the job that is responsible for it, or from a successor.
func (d *drivenPipeline) report() *eventv1.SettledJob {
	s := &d.state
	j := &eventv1.SettledJob{Chunk: d.Uint32N(s.Chunks), Round: 1, Verified: true, Output: d.blob()}
	if d.IntN(4) == 0 {
		j.Verified, j.Output, j.Reason = false, nil, eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED
	}
	settled := s.Results.Settled(j.Chunk)
	claim, claimed := s.Reopened[j.Chunk]
	switch {
	case claimed:
		j.Job, j.Round = claim.Job, claim.Round
	case settled:
		j.Job, j.Reused = d.outcomes[j.Chunk].Job, d.outcomes[j.Chunk].Reused
	case j.Verified && d.IntN(3) == 0:
		j.Reused = d.newID()
	case s.Resumptions > 0:
		j.Job = pipeline.ResumedJobID(s.ID, true, s.Resumptions, s.Stage, j.Chunk)
	}
	if !s.Results.Failed(j.Chunk) || j.Reused != "" {
		j.Corrected = settled && d.IntN(4) == 0
		return j
	}
	if d.IntN(2) == 0 {
		j.Round++
	} else {
		j.Replaces, j.ReplacedRound = cmp.Or(j.Job, pipeline.ChunkJobID(s.ID, s.Spec.PrefixedJobs, s.Stage, j.Chunk)), j.Round
		j.Job, j.Round = d.newID(), 1
	}
	if j.Open = d.IntN(3) > 0; j.Open {
		j.Verified, j.Output, j.Reason = false, nil, 0
	}
	return j
}

func (d *drivenPipeline) command() *eventv1.Command {
	s := &d.state
	settle := &eventv1.SettleJobs{Stage: s.Stage}
	switch n := d.IntN(40); {
	case n < 2:
		return &eventv1.Command{Kind: &eventv1.Command_CancelPipeline{CancelPipeline: &eventv1.CancelPipeline{}}}
	case n < 14 && s.CheckResumable() == nil:
		return &eventv1.Command{Kind: &eventv1.Command_ResumePipeline{ResumePipeline: &eventv1.ResumePipeline{
			Resumptions: s.Resumptions, MaxFailures: s.MaxFailures + d.Uint32N(2),
		}}}
	case n < 14 && s.InputDeadlineUs != 0:
		return &eventv1.Command{Kind: &eventv1.Command_AddChunks{AddChunks: &eventv1.AddChunks{
			First: s.Chunks, Part: &eventv1.ChunkPart{Manifest: d.blob(), Chunks: 1}, More: n < 5,
		}}}
	case n < 30 && s.Phase == pipeline.Gathering: // The entity refuses a number of chunks that does not suit the stage.
		outputs := uint32(len(s.Outputs()))
		return &eventv1.Command{Kind: &eventv1.Command_StartStage{StartStage: &eventv1.StartStage{
			Stage: s.Stage + 1, Manifest: d.blob(), Chunks: []uint32{outputs, (outputs + 1) / 2}[n%2],
		}}}
	case n == 39 && s.Stage > 0:
		settle.Stage, settle.Jobs = s.Stage-1, []*eventv1.SettledJob{{Corrected: true, Verified: true, Output: d.blob()}}
	default:
		for range 1 + d.IntN(4) {
			settle.Jobs = append(settle.Jobs, d.report())
		}
	}
	return &eventv1.Command{Kind: &eventv1.Command_SettleJobs{SettleJobs: settle}}
}

func drivePipeline(t *testing.T, log *memlog.Log, seed uint64, seen map[string]int) *drivenPipeline {
	d := &drivenPipeline{Rand: rand.New(rand.NewPCG(seed, 0)), t: t, log: log, seen: seen}
	d.state = pipeline.EntityType.Zero(d.newID())
	spec := &eventv1.PipelineSpec{Tenant: "acme", Chunks: 1 + d.Uint32N(6), MaxFailures: d.Uint32N(3), PrefixedJobs: d.IntN(8) > 0, MoreChunks: d.IntN(5) == 0}
	spec.Stages = [][]*eventv1.StageSpec{{{}}, {{}, {}}, {{}, {Feed: eventv1.StageFeed_STAGE_FEED_REDUCE}}}[d.IntN(3)]
	started := &eventv1.StageStarted{Manifest: d.blob(), Chunks: spec.Chunks}
	if spec.MoreChunks {
		started.InputDeadlineUs = 1
	}
	d.append(&eventv1.PipelineSubmitted{Spec: spec}, started)
	return d
}

// The API folds a pipeline's facts for one pipeline, and the read model folds them again for the lists.
func TestViewAndReadModelAgreeWithThePipeline(t *testing.T) {
	soaktest.SkipShort(t)
	log := memlog.New()
	defer log.Close()
	model, err := readmodel.Open(t.Context(), "", log, readmodel.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer model.Close()
	api, seen := &entityReader{log: log}, map[string]int{}
	for seed := range uint64(300) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			d := drivePipeline(t, log, seed, seen)
			view := newPipelineView(d.state.ID)
			for range 60 {
				decision, err := pipeline.Decide(d.state, d.command())
				if err != nil || len(decision.Facts) == 0 {
					continue
				}
				d.append(decision.Facts...)
				if err := api.foldPipeline(t.Context(), internalAdmin, view); err != nil {
					t.Fatal(err)
				}
				d.compare(view, d.readRow(model))
			}
		})
	}
	if seen["StageStarted when absent"] < 300 {
		return // Only some seeds were selected.
	}
	for _, want := range []string{
		"ChunksReopened when running", "ChunksReopened when failed", "JobsSettled when failed", "JobsSettled when cancelled",
		"JobsSettled when completed", "PipelineFailed when completed", "PipelineResumed when failed", "PipelineResumed when cancelled",
		"ChunksAdded when running", "repeats true", "tainted true", "reused true, corrected true, verified false",
	} {
		if seen[want] == 0 {
			t.Errorf("no seed covers %q", want)
		}
	}
}

func (d *drivenPipeline) readRow(model *readmodel.Model) *readmodel.Pipeline {
	ctx := d.t.Context()
	var records []events.Record
	for r, err := range d.log.ReadAll(ctx, model.Position(), events.Filter{}) {
		if err != nil {
			d.t.Fatal(err)
		}
		records = append(records, r)
	}
	if err := model.Apply(ctx, records, records[len(records)-1].Pos); err != nil {
		d.t.Fatal(err)
	}
	row, err := model.Pipeline(ctx, d.state.ID)
	if err != nil {
		d.t.Fatal(err)
	}
	return row
}

func (d *drivenPipeline) compare(v *pipelineView, row *readmodel.Pipeline) {
	s, p := &d.state, v.p
	state := map[pipeline.Phase]operatorv1.PipelineState{
		pipeline.Running: operatorv1.PipelineState_PIPELINE_STATE_RUNNING, pipeline.Gathering: operatorv1.PipelineState_PIPELINE_STATE_RUNNING,
		pipeline.Completed: operatorv1.PipelineState_PIPELINE_STATE_COMPLETED, pipeline.Failed: operatorv1.PipelineState_PIPELINE_STATE_FAILED,
		pipeline.Cancelled: operatorv1.PipelineState_PIPELINE_STATE_CANCELLED,
	}[s.Phase]
	const format = "%s in stage %d of %d, %d of %d settled, %d failed, %d reused, %d resumptions, resumable %t"
	// The entity counts neither the stages nor the reused chunks.
	want := fmt.Sprintf(format, state, s.Stage, p.Stages, s.Settled, s.Chunks, s.Failures, p.Reused, s.Resumptions, s.CheckResumable() == nil)
	inView := fmt.Sprintf(format, p.State, p.Stage, p.Stages, p.Settled, p.Chunks, p.Failed, p.Reused, p.Resumptions, p.Resumable)
	inRow := fmt.Sprintf(format, row.State, row.Stage, row.Stages, row.Settled, row.Chunks, row.Failed, row.Reused, row.Resumptions,
		(v.stopped() || s.Phase == pipeline.Completed && len(v.sortedHoles(s.Stage)) > 0) && row.CheckResumable() == nil)
	var holes []uint32
	for chunk := range s.Chunks {
		if s.Results.Failed(chunk) {
			holes = append(holes, chunk)
		}
	}
	if inView != want || inRow != want || !slices.Equal(v.sortedHoles(s.Stage), holes) {
		for _, f := range d.facts {
			d.t.Log(events.TypeOf(f), f)
		}
		d.t.Fatalf("\nentity:     %s, holes %d\nview:       %s, holes %d\nread model: %s", want, holes, inView, v.sortedHoles(s.Stage), inRow)
	}
}

// A countingLog counts the records that are read from streams.
type countingLog struct {
	*memlog.Log
	read atomic.Int64
	base atomic.Int64 // the part of read that is from the base
}

func (l *countingLog) Read(ctx context.Context, stream string, span events.Span) iter.Seq2[events.Record, error] {
	return func(yield func(events.Record, error) bool) {
		for r, err := range l.Log.Read(ctx, stream, span) {
			l.read.Add(1)
			if stream == events.BaseStream {
				l.base.Add(1)
			}
			if !yield(r, err) {
				return
			}
		}
	}
}

func TestPagesOfFailedChunksReadEachFactOnce(t *testing.T) {
	log := &countingLog{Log: memlog.New()}
	defer log.Close()
	d := &drivenPipeline{t: t, log: log.Log, state: pipeline.EntityType.Zero(events.DeriveEntityID(nil)), seen: map[string]int{}}
	// The chunks of a stage that joins outputs have no origins, so no manifest is needed.
	d.append(&eventv1.PipelineSubmitted{Spec: &eventv1.PipelineSpec{Tenant: "acme", Stages: []*eventv1.StageSpec{{}, {Feed: eventv1.StageFeed_STAGE_FEED_GATHER}}}},
		&eventv1.StageStarted{Stage: 1, Chunks: 100})
	fail := func(chunk uint32) {
		d.append(&eventv1.JobsSettled{Stage: 1, Jobs: []*eventv1.SettledJob{{Chunk: chunk}}})
	}
	for chunk := range uint32(50) {
		fail(99 - 2*chunk)
	}
	api := &pipelineOutcomeService{entities: &entityReader{log: log}, views: newLRU[string, *sharedView](maxSharedViews)}
	wantPage := func(from uint32, want string) {
		chunks, next, err := api.failedPage(t.Context(), internalAdmin, d.state.ID, 1, from, 2)
		var parts []string
		for _, c := range chunks {
			parts = append(parts, fmt.Sprint(c.Chunk))
		}
		if got := strings.Join(append(parts, "next "+next), ", "); err != nil || got != want {
			t.Errorf("from chunk %d: %q, %v; want %q", from, got, err, want)
		}
	}
	wantPage(0, "1, 3, next 1 5")
	fail(98)
	var pages sync.WaitGroup
	for range 8 {
		pages.Go(func() { wantPage(96, "97, 98, next 1 99") })
	}
	pages.Wait()
	d.append(&eventv1.PipelineFailed{}, &eventv1.PipelineResumed{Retries: true})
	wantPage(0, "next ")
	// Each page also looks at the log's base, to learn whether the pipeline can have been dropped.
	const pagesRead = 10
	if read, base := int(log.read.Load()), log.base.Load(); read != len(d.facts)+pagesRead || base != pagesRead {
		t.Errorf("%d records were read for %d facts and %d pages, %d of them from the base", read, len(d.facts), pagesRead, base)
	}
	if _, _, err := api.failedPage(t.Context(), &caller{Principal: access.Principal{Role: access.Client}}, d.state.ID, 0, 0, 2); !errors.Is(err, errNotFound) {
		t.Errorf("a client of another tenant got %v", err)
	}
}
