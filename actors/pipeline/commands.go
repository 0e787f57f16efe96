package pipeline

import (
	"crypto/sha256"
	"fmt"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func malformed(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{ErrInvalid}, args...)...)
}

func isBlob(b *eventv1.BlobRef) bool { return len(b.GetSha256()) == sha256.Size }

func isOptionalID(id string) bool { return id == "" || events.CheckEntityID(id) == nil }

func isText(s string, limit int) bool { return len(s) <= limit && utf8.ValidString(s) }

// Check returns an error if a pipeline spec is malformed or out of bounds. It does not check that
// the modules and the manifest exist.
func Check(p *eventv1.PipelineSpec) error {
	switch {
	case p == nil:
		return malformed("spec is missing")
	case !isText(p.Name, MaxName):
		return malformed("name: want at most %d bytes of UTF-8", MaxName)
	case !isText(p.Tenant, job.MaxTenant):
		return malformed("tenant: want at most %d bytes of UTF-8", job.MaxTenant)
	case !isText(p.RequestId, job.MaxRequestID):
		return malformed("request_id: want at most %d bytes of UTF-8", job.MaxRequestID)
	case !isBlob(p.Manifest):
		return malformed("manifest: want a SHA-256 of %d bytes", sha256.Size)
	case p.Chunks == 0 || p.Chunks > MaxChunks:
		return malformed("chunks %d: want 1 to %d", p.Chunks, MaxChunks)
	case p.Sample != nil && !p.PrefixedJobs:
		return malformed("sample: requires prefixed_jobs")
	case p.Sample.GetMaxWrongPerMillion() > sample.Unbounded:
		return malformed("max_wrong_per_million %d: want at most %d", p.Sample.MaxWrongPerMillion, sample.Unbounded)
	case len(p.Stages) == 0 || len(p.Stages) > MaxStages:
		return malformed("%d stages: want 1 to %d", len(p.Stages), MaxStages)
	}
	for i, stage := range p.Stages {
		if err := checkStage(stage, p.Pool, p.Manifest); err != nil {
			return fmt.Errorf("stage %d: %w", i, err)
		}
	}
	return nil
}

func checkStage(s *eventv1.StageSpec, pool string, anyBlob *eventv1.BlobRef) error {
	t := s.GetTemplate()
	switch {
	case t == nil:
		return malformed("template is missing")
	case !isText(s.Name, MaxName):
		return malformed("name: want at most %d bytes of UTF-8", MaxName)
	case eventv1.StageFeed_name[int32(s.Feed)] == "":
		return malformed("feed %d is unknown", s.Feed)
	case t.Input != nil || t.Pipeline != "" || t.Stage != 0 || t.Chunk != 0 || t.Resumption != 0:
		return malformed("template: input, pipeline, stage, chunk and resumption must be unset, because they are filled in for each job")
	case t.Pool != pool:
		return malformed("template: pool must be that of the pipeline")
	case t.Replaces != "":
		return malformed("template: replaces must be unset; it is only for edited jobs")
	case t.Segment != nil:
		return malformed("template: segment must be unset; use segment_fuel")
	case t.RequestId != "":
		return malformed("template: request_id must be unset; set it on the pipeline instead")
	case t.Kind == eventv1.JobKind_JOB_KIND_LITE_TEST:
		return malformed("template: kind lite_test is only allowed for single jobs")
	}
	whole := proto.Clone(t).(*eventv1.JobSpec)
	whole.Input = &eventv1.BlobRef{Sha256: anyBlob.Sha256}
	if err := job.Check(whole, s.Policy); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

// sameRequest reports whether two specs are the same client request. It ignores the fields
// that the orchestrator sets, because its policy or its release may have changed in between.
func sameRequest(a, b *eventv1.PipelineSpec) bool {
	return proto.Equal(asRequested(a), asRequested(b))
}

// meetsBound reports whether a pipeline has the bound that a repeated request asks for. A pipeline
// from before rules version 6 has recorded it as the allowance of its jobs.
func meetsBound(p *eventv1.PipelineSpec, want uint32) bool {
	bound := p.Sample.GetMaxWrongPerMillion()
	if p.Sample == nil {
		bound = sample.LeastBound(p)
	}
	return want == 0 || bound > 0 && bound <= want
}

func asRequested(p *eventv1.PipelineSpec) *eventv1.PipelineSpec {
	c := proto.Clone(p).(*eventv1.PipelineSpec)
	if c != nil {
		c.PrefixedJobs = false
		c.Sample = nil
		removeHints(c)
	}
	for _, s := range c.GetStages() {
		if s != nil {
			s.Policy = nil
		}
	}
	return c
}

// removeHints clears the fields of a spec that do not define its work.
func removeHints(p *eventv1.PipelineSpec) {
	p.Table = nil
	for _, s := range p.Stages {
		if s != nil {
			s.OrdinaryModule = nil
		}
	}
}

func checkSettled(j *eventv1.SettledJob) error {
	switch {
	case j == nil:
		return malformed("settled job is missing")
	case j.Open && j.Verified:
		return malformed("chunk %d: a job cannot be both verified and open", j.Chunk)
	case !isOptionalID(j.Job) || !isOptionalID(j.Replaces) || !isOptionalID(j.Reused):
		return malformed("chunk %d: invalid job ID", j.Chunk)
	case j.Verified && !isBlob(j.Output):
		return malformed("chunk %d: a verified job must have an output", j.Chunk)
	case eventv1.DeadLetterReason_name[int32(j.Reason)] == "":
		return malformed("chunk %d: dead-letter reason %d is unknown", j.Chunk, j.Reason)
	}
	return nil
}

// checkID returns an error if id is not a valid entity ID. The pipeline's ID is copied into each of
// its jobs.
func checkID(id string) error {
	if events.CheckEntityID(id) != nil {
		return malformed("invalid ID %q", id)
	}
	return nil
}
