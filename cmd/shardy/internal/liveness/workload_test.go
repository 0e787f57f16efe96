package liveness

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// workloads are the possible client behaviours. Each has its own random number generator and runs
// in its own goroutine.
var workloads = []func(*simulation, *rand.Rand){
	(*simulation).submitJobs, (*simulation).submitJobs, (*simulation).submitPipeline, (*simulation).submitPipeline, (*simulation).burst,
	(*simulation).correctVerdict,
}

func (s *simulation) template() *eventv1.JobSpec {
	sum := sha256.Sum256(module)
	return &eventv1.JobSpec{Module: sum[:], FuelLimit: 1000, Kind: eventv1.JobKind_JOB_KIND_STANDARD, MinTier: 1}
}

// sometimesInSegments makes a third of the work run in segments.
func sometimesInSegments(random *rand.Rand, spec *eventv1.JobSpec) {
	if random.IntN(3) == 0 {
		spec.SegmentFuel = segmentFuel
		spec.FuelLimit = chainFuel
	}
}

// chunk stores a new input. Most run for milliseconds, and some for seconds.
func (s *simulation) chunk(random *rand.Rand, traps bool) *eventv1.BlobRef {
	runs := between(random, 0, 40*time.Millisecond)
	if random.IntN(3) == 0 {
		runs = between(random, 0, 3*time.Second)
	}
	return s.blobs.put(input(fmt.Sprint(random.Uint64()), runs, traps))
}

func newID(random *rand.Rand) string { return events.DeriveEntityID(fmt.Append(nil, random.Uint64())) }

func (s *simulation) newJob(random *rand.Rand) (actors.Address, *eventv1.Command) {
	spec := s.template()
	spec.Input = s.chunk(random, random.IntN(10) == 0)
	return actors.JobAddress(newID(random)), &eventv1.Command{Kind: &eventv1.Command_SubmitJob{
		SubmitJob: &eventv1.SubmitJob{Spec: spec, Policy: s.policy.Standard},
	}}
}

// submitJobs submits a few jobs, and cancels some of them.
func (s *simulation) submitJobs(random *rand.Rand) {
	var jobs []actors.Address
	for range 1 + random.IntN(8) {
		to, cmd := s.newJob(random)
		sometimesInSegments(random, cmd.GetSubmitJob().Spec)
		s.submit(random, to, cmd)
		jobs = append(jobs, to)
	}
	for _, to := range jobs {
		if random.IntN(4) == 0 {
			time.Sleep(between(random, 0, 50*time.Millisecond<<random.IntN(6)))
			cancel := &eventv1.Command{Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: "test", Reason: "test"}}}
			_ = s.call(random, to, cancel) // the job may have ended
		}
	}
}

// submitPipeline submits a pipeline of one or two stages, with its input in one or more parts. A quarter of them have a chunk that traps, and a quarter are
// cancelled. Some are then resumed, and some are followed by a pipeline with the same first part.
func (s *simulation) submitPipeline(random *rand.Rand) {
	n, outcome := 2+random.IntN(12), random.IntN(4)
	bad := random.IntN(n)
	var chunks []*eventv1.BlobRef
	for i := range n {
		chunks = append(chunks, s.chunk(random, outcome == 0 && i == bad))
	}
	var parts []*eventv1.ChunkPart
	for refs := range slices.Chunk(chunks, 1+random.IntN(2*n)) {
		data, err := proto.Marshal(&eventv1.ChunkManifest{Chunks: refs})
		if err != nil {
			panic(err)
		}
		parts = append(parts, &eventv1.ChunkPart{Manifest: s.blobs.put(data), Chunks: uint32(len(refs))})
	}
	spec := &eventv1.PipelineSpec{Manifest: parts[0].Manifest, Chunks: parts[0].Chunks, MoreChunks: len(parts) > 1, PrefixedJobs: true}
	spec.Stages = s.stages(random)
	sometimesInSegments(random, spec.Stages[0].Template)
	spec.Sample = pick(random, []*eventv1.SampleSpec{nil, {}, {CoversOmissions: true}, {MaxWrongPerMillion: 1000, CoversOmissions: true}})
	to := actors.PipelineAddress(newID(random))
	s.submit(random, to, &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{SubmitPipeline: &eventv1.SubmitPipeline{Spec: spec}}})
	for i, part := range parts[1:] {
		add := &eventv1.AddChunks{First: uint32(i+1) * spec.Chunks, Part: part, More: i+2 < len(parts)}
		err := s.call(random, to, &eventv1.Command{Kind: &eventv1.Command_AddChunks{AddChunks: add}})
		if err != nil && !errors.Is(err, pipeline.ErrEnded) {
			s.t.Errorf("add chunks to %s: %v", to.Stream(), err)
		}
	}
	if outcome == 1 {
		time.Sleep(between(random, 0, 20*time.Millisecond<<random.IntN(8)))
		cancel := &eventv1.Command{Kind: &eventv1.Command_CancelPipeline{CancelPipeline: &eventv1.CancelPipeline{By: "test", Reason: "test"}}}
		_ = s.call(random, to, cancel) // the pipeline may have ended
	}
	time.Sleep(between(random, 0, 20*time.Millisecond<<random.IntN(9)))
	switch random.IntN(3) {
	case 0:
		resume := &eventv1.Command{Kind: &eventv1.Command_ResumePipeline{ResumePipeline: &eventv1.ResumePipeline{By: "test", MaxFailures: 1}}}
		if err := s.call(random, to, resume); err != nil && !errors.Is(err, pipeline.ErrNotResumable) && !errors.Is(err, host.ErrUpgrading) {
			s.t.Errorf("resume %s: %v", to.Stream(), err)
		}
	case 1:
		again := proto.CloneOf(spec)
		again.MoreChunks = false
		s.submit(random, actors.PipelineAddress(newID(random)), &eventv1.Command{Kind: &eventv1.Command_SubmitPipeline{
			SubmitPipeline: &eventv1.SubmitPipeline{Spec: again},
		}})
	}
}

// stages returns one or two stages.
func (s *simulation) stages(random *rand.Rand) (stages []*eventv1.StageSpec) {
	for i := range 1 + random.IntN(2) {
		stage := &eventv1.StageSpec{Template: s.template(), Policy: s.policy.Standard}
		if i > 0 {
			stage.Feed = eventv1.StageFeed_STAGE_FEED_EACH
		}
		stages = append(stages, stage)
	}
	return stages
}

// burst keeps a job's mailbox full with repeats of its submission, some of them invalid, while the job is computed.
func (s *simulation) burst(random *rand.Rand) {
	to, cmd := s.newJob(random)
	s.submit(random, to, cmd)
	for range 10 {
		if p := s.anyProcess(random); p != nil {
			for range 2 * mailbox {
				repeat := proto.CloneOf(cmd)
				if random.IntN(4) == 0 {
					repeat.GetSubmitJob().Spec.FuelLimit = 0
				}
				p.host.Tell(to, repeat, func(any, error) {})
			}
		}
		time.Sleep(between(random, 0, 10*time.Millisecond))
	}
}

func (s *simulation) submit(random *rand.Rand, to actors.Address, cmd *eventv1.Command) {
	if err := s.call(random, to, cmd); err != nil {
		s.t.Errorf("submit %s: %v", to.Stream(), err)
		return
	}
	s.accepted.Store(to, true)
}

// call sends a command as a client does: to a random process, retrying until an entity has
// answered.
func (s *simulation) call(random *rand.Rand, to actors.Address, cmd *eventv1.Command) error {
	err := errDown
	for end := time.Now().Add(faultTime + recoveryTime); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		p := s.anyProcess(random)
		if p == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(p.alive, 3*time.Second)
		_, err = p.host.Do(ctx, to, proto.CloneOf(cmd))
		retry := ctx.Err() != nil
		cancel()
		// A member refuses a bound or segments until it knows the other members.
		retry = retry || (cmd.GetSubmitPipeline() != nil || cmd.GetSubmitJob() != nil) && errors.Is(err, host.ErrUpgrading)
		if !retry && !errors.Is(err, host.ErrBusy) && !errors.Is(err, host.ErrStopped) && !errors.Is(err, events.ErrUnavailable) {
			return err
		}
	}
	s.t.Errorf("no answer from %s: %v", to.Stream(), err)
	return err
}

// anyProcess picks a node at random, and returns its process if it serves.
func (s *simulation) anyProcess(random *rand.Rand) *process {
	if p := pick(random, s.nodes).process.Load(); p.serving.Load() {
		return p
	}
	return nil
}
