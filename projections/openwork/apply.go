package openwork

import (
	"encoding/hex"
	"strings"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// apply applies one fact.
func (w *Work) apply(r *events.Record, fact events.Fact) {
	if id, ok := entity(r.Stream, "job-"); ok {
		w.applyRefutation(r, fact)
		if w.global {
			return
		}
		w.applyJob(id, r, fact)
		w.applyCorrection(id, r, fact)
		w.applySegmented(id, r, fact)
	} else if id, ok := entity(r.Stream, "worker-"); ok {
		w.applyWorker(id, r, fact)
	} else if id, ok := entity(r.Stream, "pipeline-"); ok {
		w.applyPipeline(id, r, fact)
	} else if f, ok := fact.(*eventv1.ModuleAdmitted); ok {
		w.modules.add(hex.EncodeToString(f.GetName()), uint64(r.Pos), f)
	} else if f, ok := fact.(*eventv1.PoolCreated); ok {
		w.pools.add(f.GetName(), uint64(r.Pos), struct{}{})
	}
}

// noteUse records that a job uses its module, unless the job is restricted to a pool.
func (w *Work) noteUse(r *events.Record, spec *eventv1.JobSpec) {
	if _, known := w.unrestricted.rows[string(spec.GetModule())]; !known && spec.GetPool() == "" {
		w.unrestricted.add(string(spec.GetModule()), uint64(r.Pos), struct{}{})
	}
}

func (w *Work) applyJob(id string, r *events.Record, fact events.Fact) {
	open := func() {
		if _, known := w.jobs.get(id); !known {
			w.jobs.add(strings.Clone(id), uint64(r.Pos), struct{}{})
		}
	}
	switch f := fact.(type) {
	case *eventv1.JobSubmitted:
		open()
		w.noteUse(r, f.GetSpec())
		if pipeline := f.GetSpec().GetPipeline(); pipeline != "" {
			w.chunks.add(strings.Clone(id), uint64(r.Pos), pipeline)
		}
	case *eventv1.JobRequeued:
		open()
	case *eventv1.RefereeRequested:
		if f.Again { // Again marks a review of an accepted verdict, which must be resumed after a restart
			open()
		}
	case *eventv1.RefereeDecided:
		if f.Again {
			w.jobs.remove(id)
		}
	case *eventv1.TaskVerified, *eventv1.JobDeadLettered, *eventv1.JobDiscarded, *eventv1.JobCancelled, *eventv1.ContentDeleted:
		w.jobs.remove(id)
		w.chunks.remove(id)
		w.segments.remove(id)
	}
}

func (w *Work) applyRefutation(r *events.Record, fact events.Fact) {
	f, _ := fact.(*eventv1.RefereeDecided)
	for _, key := range f.GetCaught() {
		if worker := hex.EncodeToString(key); w.refuted.rows[worker].at != uint64(r.Pos) {
			w.refuted.add(worker, uint64(r.Pos), struct{}{})
		}
	}
}

func (w *Work) applySegmented(id string, r *events.Record, fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.JobSubmitted:
		if f.GetSpec().GetSegment() != nil {
			w.segments.add(strings.Clone(id), uint64(r.Pos), struct{}{})
		}
		if !segment.Chained(f.GetSpec()) {
			return
		}
		w.chains.add(strings.Clone(id), uint64(r.Pos), struct{}{})
		if len(w.firstChain.rows) == 0 {
			w.firstChain.add(strings.Clone(id), uint64(r.Pos), struct{}{})
		}
	case *eventv1.TaskVerified, *eventv1.JobDiscarded, *eventv1.JobCancelled, *eventv1.ContentDeleted:
		w.chains.remove(id)
	}
}

func (w *Work) applyCorrection(id string, r *events.Record, fact events.Fact) {
	switch f := fact.(type) {
	case interface{ GetAwaitsDelivery() bool }:
		if f.GetAwaitsDelivery() {
			w.corrected.add(strings.Clone(id), uint64(r.Pos), struct{}{})
		}
	case *eventv1.CorrectionDelivered, *eventv1.ContentDeleted:
		w.corrected.remove(id)
	}
}

func (w *Work) applyWorker(id string, r *events.Record, fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.WorkerBanned:
		w.banned.add(strings.Clone(id), uint64(r.Pos), struct{}{})
	case *eventv1.WorkerReinstated:
		w.banned.remove(id)
	case *eventv1.ReliabilityChanged:
		if f.Delta.GetContradicted() > 0 || f.Delta.GetRefuted() > 0 {
			w.caught.add(strings.Clone(id), uint64(r.Pos), struct{}{})
		}
	}
}

func (w *Work) applyPipeline(id string, r *events.Record, fact events.Fact) {
	switch f := fact.(type) {
	case *eventv1.ChunksReopened: // JobRequeued does not name the job's pipeline.
		for _, c := range f.Chunks {
			_, open := w.jobs.get(c.GetJob())
			if _, linked := w.chunks.get(c.GetJob()); open && !linked {
				w.chunks.add(c.GetJob(), uint64(r.Pos), strings.Clone(id))
			}
		}
	case *eventv1.PipelineSubmitted, *eventv1.PipelineResumed:
		if _, known := w.pipelines.get(id); !known {
			w.pipelines.add(strings.Clone(id), uint64(r.Pos), struct{}{})
		}
	case *eventv1.PipelineCompleted, *eventv1.PipelineFailed, *eventv1.PipelineCancelled:
		w.pipelines.remove(id)
	}
}
