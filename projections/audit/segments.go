package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// verifySegments compares the segments that a job has taken on trust with their own jobs. Most states are erased by
// then, so their hashes link the segments, and only the stored ones have their trailers read.
func (x *evidenceVerifier) verifySegments(
	ctx context.Context, r *events.Record, e *jobEvidence, id string, f *eventv1.SegmentsRecorded,
) error {
	if x.allowMissingBlobs || !segment.Chained(e.spec) { // A bundle has no other jobs, and the replay reports the latter.
		return nil
	}
	if e.chain == nil {
		e.chain = &segment.Chain{Job: id, Spec: e.spec, Policy: e.policy}
		for earlier, err := range x.readFacts(ctx, r.Stream, r.Rev) {
			if err != nil {
				return err
			}
			*e.chain = e.chain.Apply(earlier)
		}
		if e.spec.Pipeline == "" && x.extent.precedes(r.Pos) {
			released, err := x.isReleased(ctx, jobPrefix, id)
			if err != nil {
				return err
			}
			e.chainReleased = released
		}
	}
	c := *e.chain
	for _, s := range f.Segments {
		if s.End == segment.Undecided { // It adds nothing to the chain, and its job need not exist.
			continue
		}
		dropped, err := x.segmentWasDropped(ctx, r, c, s, e.chainReleased)
		if err == nil && !dropped {
			err = x.verifySegment(ctx, r, c, s)
		}
		if err != nil {
			return err
		}
		c.Segments = append(c.Segments, s)
	}
	*e.chain = e.chain.Apply(f)
	return nil
}

func (x *evidenceVerifier) verifySegment(ctx context.Context, r *events.Record, c segment.Chain, s *eventv1.Segment) error {
	x.sum.Segments++
	wrong, err := x.segmentFault(ctx, c, s)
	if err == nil && wrong != "" {
		x.found.add(r, Segment, "segment %d (job %s) %s", c.Len(), s.Job, wrong)
	}
	return err
}

// segmentWasDropped is like wasDropped. A segment stays until the job for which it ran is released, but a chain can
// also take over the segments of a job that it replaces.
func (x *evidenceVerifier) segmentWasDropped(
	ctx context.Context, r *events.Record, c segment.Chain, s *eventv1.Segment, released bool,
) (bool, error) {
	if c.Spec.Pipeline != "" {
		return x.wasDropped(ctx, r, c.Spec.Pipeline, s.Job)
	}
	if !released && (c.Spec.Replaces == "" || s.Job == c.NextJob()) {
		return false, nil
	}
	lacks, err := x.lacksJob(ctx, r, s.Job)
	if lacks {
		x.sum.DroppedJobs++
	}
	return lacks, err
}

// segmentFault describes why s cannot be the next segment of c, or returns "".
func (x *evidenceVerifier) segmentFault(ctx context.Context, c segment.Chain, s *eventv1.Segment) (string, error) {
	outcomes, err := x.readOutcomes(ctx, s.Job)
	if len(outcomes) == 0 {
		return "has no outcome", err
	}
	spec := outcomes[0].Spec
	sameBlob := func(a, b *eventv1.BlobRef) bool { return proto.Equal(a, b) }
	if spec.GetSegment() == nil || spec.Segment.Index != c.Len() || spec.Pool != c.Spec.Pool ||
		!suitsModule(s, spec.Module, c.Spec) || !slices.EqualFunc(spec.Shared, c.Spec.Shared, sameBlob) {
		return "was submitted for another computation", nil
	}
	input, err := x.nextInput(ctx, c)
	if err != nil || input != nil && !sameBlob(input, spec.Input) {
		return "does not continue from the previous output", err
	}
	output, known, err := x.segmentOutput(ctx, c, s)
	if !slices.ContainsFunc(outcomes, func(j job.State) bool { return hasOutcome(&j, c, s, output, known) }) {
		return "differs from the outcome of that job", err
	}
	return "", err
}

// suitsModule reports whether a segment that the given module has computed may be a part of the chunk.
func suitsModule(s *eventv1.Segment, module []byte, chunk *eventv1.JobSpec) bool {
	if !s.LessMemory {
		return bytes.Equal(module, chunk.Module)
	}
	return segment.HasLessMemory(module, chunk) && (s.End == segment.State && s.Relocatable || s.End == segment.TooLarge)
}

// readOutcomes returns the states of a job since it has ended. A chain may have recorded any of them, because a
// correction can overtake the report of a verdict.
func (x *evidenceVerifier) readOutcomes(ctx context.Context, id string) (outcomes []job.State, _ error) {
	if events.CheckEntityID(id) != nil {
		return nil, nil
	}
	state := job.EntityType.Zero(id)
	for fact, err := range x.readFacts(ctx, jobPrefix+id, MaxCaseRecords) {
		if err != nil {
			return nil, err
		}
		state, err = evolveJob(state, fact)
		if err != nil { // The replay reports it.
			break
		}
		if state.Policy != nil && (state.Verdict != nil || state.DeadLetter != nil) {
			outcomes = append(outcomes, state)
		}
	}
	return outcomes, nil
}

// nextInput returns the input of a chain's next segment, or nil if that derives from content which is gone.
func (x *evidenceVerifier) nextInput(ctx context.Context, c segment.Chain) (*eventv1.BlobRef, error) {
	if c.SourceIsInput() {
		return c.Source(), nil
	}
	hash := sha256.New()
	var size int64
	stored, err := x.readContent(ctx, c.Source(), func(source io.Reader, _ uint64) (err error) {
		size, err = io.Copy(hash, c.InputFrom(source))
		return err
	})
	if !stored {
		return nil, err
	}
	return &eventv1.BlobRef{Sha256: hash.Sum(nil), Size: uint64(size)}, nil
}

// segmentOutput scans the output that a recorded segment claims. The last one is erased like a state, but follows
// from the chunk's result, which stays.
func (x *evidenceVerifier) segmentOutput(
	ctx context.Context, c segment.Chain, s *eventv1.Segment,
) (output segment.Output, known bool, err error) {
	ref := s.Output
	if s.End == segment.Result {
		ref = s.Result
	}
	known, err = x.readContent(ctx, ref, func(content io.Reader, size uint64) (err error) {
		if s.End == segment.Result {
			t := c.Trailer()
			t.Kind = framing.Result
			t.Used = s.Used
			t.BodyBytes = uint32(size)
			content = io.MultiReader(content, bytes.NewReader(t.Encode()))
			size += uint64(framing.TrailerSize)
		}
		output, err = c.Scan(content, size, job.ScanMisfit)
		return err
	})
	if !known {
		output, _ = c.Scan(new(bytes.Reader), 0, job.ScanMisfit) // Reading nothing cannot fail.
	}
	return output, known, err
}

// hasOutcome reports whether a job's outcome is the recorded one. Unless its output is known, the fields that come from
// the trailer are not compared.
func hasOutcome(j *job.State, c segment.Chain, recorded *eventv1.Segment, output segment.Output, known bool) bool {
	if !proto.Equal(j.Verdict.GetOutput(), recorded.Output) {
		return false
	}
	want := j.ScannedSegment(c, output)
	want.Released = recorded.Released
	want.LessMemory = recorded.LessMemory
	want.Relocatable = recorded.Relocatable && (want.Relocatable || !known) // Rules before version 8 do not record it.
	if !known {
		want.Output = recorded.Output
		want.End = recorded.End
		want.Status = recorded.Status
		want.Used = recorded.Used
		want.Result = recorded.Result
		want.Misfit = recorded.Misfit
		want.StateBytes = recorded.StateBytes
		want.Grows = recorded.Grows
	}
	return proto.Equal(want, recorded)
}
