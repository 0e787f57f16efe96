package liveness

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/manifest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// collusionMark is part of every input for which all workers return forgedOutput.
const collusionMark = "collude"

var forgedOutput = input("forged", 0, false)

func colluded(in []byte) bool { return bytes.Contains(in, []byte(collusionMark)) }

// HasSpots is false, so that only correctVerdict requests spot checks.
func (referee) HasSpots(context.Context, *eventv1.JobSpec) bool { return false }

// Spot refutes forgedOutput.
func (r referee) Spot(_ context.Context, _ *eventv1.JobSpec, accepted actors.Candidate, _ []byte) *eventv1.RecordReferee {
	if !proto.Equal(accepted.Output, r.store.put(forgedOutput)) {
		return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_PART_RIGHT}
	}
	return &eventv1.RecordReferee{Outcome: eventv1.RefereeOutcome_REFEREE_OUTCOME_REFUTED, RefutedSlots: accepted.Slots}
}

// correctVerdict lets colluding workers decide a chunk, which further pipelines may reuse, and then has the referee
// check it. The right outcome is sometimes a trap. A process is often killed as soon as it sees the correction.
func (s *simulation) correctVerdict(random *rand.Rand) {
	if s.colluding.Swap(true) { // More wrong results would put all workers into quarantine.
		return
	}
	bad := s.blobs.put(input(collusionMark, between(random, 0, 200*time.Millisecond), random.IntN(3) == 0))
	wrongJob := actors.JobAddress(pipeline.ChunkJobID(s.submitWithChunk(random, bad), true, 0, 0))
	verdicts := events.Filter{Streams: []string{wrongJob.Stream()}, Types: []string{"TaskVerified"}}
	for end := time.Now().Add(time.Minute); len(s.records(verdicts)) == 0; time.Sleep(200 * time.Millisecond) {
		if time.Now().After(end) {
			return
		}
	}
	for range random.IntN(3) {
		s.submitWithChunk(random, bad)
	}
	time.Sleep(between(random, 0, 10*time.Millisecond<<random.IntN(9)))

	var killing sync.WaitGroup
	defer killing.Wait()
	if onlyElections := s.eventStore != nil && s.eventStore.onlyElections; !onlyElections && random.IntN(4) > 0 {
		downtime := duration(random)
		killing.Go(func() { s.killAtCorrection(wrongJob, downtime) })
	}
	review := &eventv1.ReviewJob{Spots: make([]byte, job.SeedSize)}
	if err := s.call(random, wrongJob, &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: review}}); err != nil {
		s.note("no review of %s: %v", wrongJob.Stream(), err)
	}
}

// submitWithChunk submits a pipeline of one or two stages that begins with the given chunk, and returns its ID.
func (s *simulation) submitWithChunk(random *rand.Rand, first *eventv1.BlobRef) string {
	data, err := manifest.Encode([]*eventv1.BlobRef{first, s.chunk(random, false), s.chunk(random, false)}, nil)
	if err != nil {
		panic(err)
	}
	spec := &eventv1.PipelineSpec{Manifest: s.blobs.put(data), Chunks: 3, PrefixedJobs: true, Stages: s.stages(random)}
	spec.Sample = pick(random, []*eventv1.SampleSpec{nil, {}})
	id := newID(random)
	s.submit(random, actors.PipelineAddress(id), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{
		SubmitPipeline: &eventv1.SubmitPipeline{Spec: spec},
	}})
	return id
}

// killAtCorrection kills the job's process when the job's correction is durable, or after a few seconds.
func (s *simulation) killAtCorrection(wrongJob actors.Address, downtime time.Duration) {
	for _, n := range s.nodes {
		p := n.process.Load()
		if !p.serving.Load() || !p.host.Near(wrongJob) || n.restarting.Swap(true) {
			continue
		}
		p.host.Observe(func(_ actors.Address, facts []events.Fact) {
			if events.Corrects(facts[len(facts)-1]) {
				p.kill()
			}
		})
		select {
		case <-p.alive.Done():
		case <-time.After(5 * time.Second):
		}
		s.note("%s is killed during a review, for %v", n.name, downtime)
		n.process.Load().crash()
		time.Sleep(downtime)
		s.start(n)
		n.restarting.Store(false)
		return
	}
}

// checkCorrections checks that no pipeline offers or has used an output that its job has corrected.
func (s *simulation) checkCorrections() {
	forged := s.blobs.put(forgedOutput)
	corrected := map[string]bool{}   // by the job's stream
	suppliers := map[string]string{} // by the pipeline's stream, the job from which it holds forgedOutput
	types := []string{"TaskVerified", "JobDeadLettered", "JobsSettled", "PipelineFailed"}
	for _, r := range s.records(events.Filter{Types: types}) {
		fact, err := events.Decode(r)
		if err != nil {
			s.t.Fatal(err)
		}
		corrected[r.Stream] = events.Corrects(fact)
		switch f := fact.(type) {
		case *eventv1.PipelineFailed:
			if f.Tainted {
				delete(suppliers, r.Stream)
			}
		case *eventv1.JobsSettled:
			j := f.Jobs[0]
			if f.Stage > 0 || j.Chunk > 0 {
				continue
			}
			delete(suppliers, r.Stream)
			if proto.Equal(j.Output, forged) {
				own := pipeline.ChunkJobID(strings.TrimPrefix(r.Stream, "pipeline-"), true, 0, 0)
				suppliers[r.Stream] = cmp.Or(j.Reused, own)
			}
		}
	}
	for stream, id := range suppliers {
		if corrected[actors.JobAddress(id).Stream()] {
			s.t.Errorf("%s keeps the output that job %s has corrected", stream, id)
		}
	}
}

// quarantinesEnd returns the time at which the last quarantine ends. It is in the past if there has been none.
func (s *simulation) quarantinesEnd() time.Time {
	var untilUs int64
	for _, r := range s.records(events.Filter{Types: []string{"WorkerQuarantined"}}) {
		fact, err := events.Decode(r)
		if err != nil {
			s.t.Fatal(err)
		}
		untilUs = max(untilUs, fact.(*eventv1.WorkerQuarantined).UntilUs)
	}
	return time.UnixMicro(untilUs)
}

// checkQuarantines checks that only forged outputs and lies have put a worker into quarantine, and that each has counted
// once. A worker can forge several, because pipelines that do not reuse the chunk compute it again.
func (s *simulation) checkQuarantines() {
	forged := s.blobs.put(forgedOutput)
	forgeries := map[string]uint64{} // by the worker's stream
	for _, r := range s.records(events.Filter{Types: []string{"ReplicaReturned", "WorkerQuarantined"}}) {
		fact, err := events.Decode(r)
		if err != nil {
			s.t.Fatal(err)
		}
		switch f := fact.(type) {
		case *eventv1.ReplicaReturned:
			if proto.Equal(f.Output, forged) || f.Output.GetSize() == lieSize {
				forgeries[actors.WorkerAddress(f.Worker).Stream()]++
			}
		case *eventv1.WorkerQuarantined:
			if f.Cause != eventv1.QuarantineCause_QUARANTINE_CAUSE_WRONG_RESULTS || f.Count > forgeries[r.Stream] {
				s.t.Errorf("%s is in quarantine after %d wrong outputs: %v", r.Stream, forgeries[r.Stream], f)
			}
		}
	}
}
