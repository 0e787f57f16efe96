package traces

import (
	"context"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// job is an open job that is being traced.
type job struct {
	begin    time.Time
	kind     string
	tenant   string
	pipeline string
	parent   string // the name of the pipeline's span
	waves    int
	attempts map[string]attempt // open attempts, by the slot suffix of the stream name

	recomputation uint32 // see JobSpec.recomputation
}

// pipeline is an open pipeline that is being traced. Each resumption has a span of its own.
type pipeline struct {
	begin  time.Time
	span   string
	report *eventv1.SampleReport // of the latest stage that has closed its sample
}

// attempt is a dispatched attempt that has not ended.
type attempt struct {
	begin  time.Time
	number uint32
	worker []byte
}

// maxOpenAttempts limits the open attempts that are tracked per job.
const maxOpenAttempts = 64

// applyFact applies one fact.
func (t *Traces) applyFact(r *events.Record, fact events.Fact) {
	entityType, id, _ := strings.Cut(r.Stream, "-")
	switch entityType {
	case actors.JobType:
		t.applyJobFact(id, r, fact)
	case actors.AssignmentType:
		if i := strings.LastIndexByte(id, '-'); i > 0 {
			if j := t.jobs[id[:i]]; j != nil {
				t.applySlotFact(id[:i], j, id[i+1:], r, fact)
			}
		}
	case actors.PipelineType:
		t.applyPipelineFact(id, r, fact)
	}
}

func (t *Traces) applyJobFact(id string, r *events.Record, fact events.Fact) {
	if f, ok := fact.(*eventv1.JobSubmitted); ok {
		t.beginJob(id, r.Time, f.GetSpec())
		return
	}
	j := t.jobs[id]
	if j == nil {
		return
	}
	switch f := fact.(type) {
	case *eventv1.WaveOpened:
		j.waves++
	case *eventv1.TaskVerified:
		t.endJob(id, j, r.Time, "verified", attribute.String("shardy.basis", enumName(f.GetBasis(), "VERDICT_BASIS_")),
			attribute.Int("shardy.agreeing", len(f.GetAgreeing())), attribute.Int("shardy.contradicted", len(f.GetContradicted())))
	case *eventv1.JobDeadLettered:
		t.endJob(id, j, r.Time, "dead_lettered", attribute.String("shardy.reason", enumName(f.GetReason(), "DEAD_LETTER_REASON_")))
	case *eventv1.JobCancelled:
		t.endJob(id, j, r.Time, "cancelled")
	}
}

func (t *Traces) beginJob(id string, at time.Time, spec *eventv1.JobSpec) {
	if len(t.jobs) >= t.max {
		t.missed.Add(1)
		return
	}
	parent := t.pipelines[spec.GetPipeline()].span
	if parent == "" && spec.GetPipeline() != "" {
		parent = "pipeline-" + spec.GetPipeline()
	}
	t.jobs[strings.Clone(id)] = &job{
		begin: at, kind: enumName(spec.GetKind(), "JOB_KIND_"), tenant: spec.GetTenant(), pipeline: spec.GetPipeline(),
		parent: parent, waves: 1, attempts: make(map[string]attempt), recomputation: spec.GetRecomputation(),
	}
}

// endJob sends a job's span, and the spans of its attempts that are still open. The other attempts
// were sent when they ended.
func (t *Traces) endJob(id string, j *job, at time.Time, state string, more ...attribute.KeyValue) {
	delete(t.jobs, id)
	for slot, a := range j.attempts {
		t.sendAttempt(id, j, slot, a, at, "not needed", false)
	}
	parent := trace.SpanContext{}
	if j.pipeline != "" {
		parent = spanContext(j.trace(id), j.parent)
	}
	if j.recomputation > 0 {
		more = append(more, attribute.Int64("shardy.recomputation", int64(j.recomputation)))
	}
	more = append(more, attribute.String("shardy.job", id), attribute.String("shardy.kind", j.kind),
		attribute.String("shardy.tenant", j.tenant), attribute.String("shardy.state", state), attribute.Int("shardy.waves", j.waves))
	t.send(parent, j.trace(id), "job-"+id, "job", j.begin, at, state == "dead_lettered", state, more)
}

func (j *job) trace(id string) trace.TraceID {
	if j.pipeline != "" {
		return TraceID(j.pipeline)
	}
	return TraceID(id)
}

func (t *Traces) applySlotFact(id string, j *job, slot string, r *events.Record, fact events.Fact) {
	a, held := j.attempts[slot]
	switch f := fact.(type) {
	case *eventv1.AssignmentDispatched:
		if held || len(j.attempts) < maxOpenAttempts {
			j.attempts[strings.Clone(slot)] = attempt{begin: r.Time, number: f.GetAttempt(), worker: f.GetWorker()}
		}
		return
	case *eventv1.ResultReturned:
		if held {
			t.sendAttempt(id, j, slot, a, r.Time, "returned "+enumName(f.GetStatus(), "RESULT_STATUS_"), false)
		}
	case *eventv1.AssignmentStripped:
		if held {
			t.sendAttempt(id, j, slot, a, r.Time, "stripped: "+enumName(f.GetReason(), "STRIP_REASON_"), true)
		}
	case *eventv1.AssignmentCancelled:
		if held {
			t.sendAttempt(id, j, slot, a, r.Time, "cancelled", false)
		}
	default:
		return
	}
	delete(j.attempts, slot)
}

func (t *Traces) sendAttempt(id string, j *job, slot string, a attempt, at time.Time, outcome string, failed bool) {
	name := fmt.Sprintf("assignment-%s-%s/%d", id, slot, a.number)
	t.send(spanContext(j.trace(id), "job-"+id), j.trace(id), name, "attempt", a.begin, at, failed, outcome, []attribute.KeyValue{
		attribute.String("shardy.job", id), attribute.String("shardy.slot", slot), attribute.Int64("shardy.attempt", int64(a.number)),
		attribute.String("shardy.worker", hex.EncodeToString(a.worker)), attribute.String("shardy.outcome", outcome),
	})
}

func (t *Traces) applyPipelineFact(id string, r *events.Record, fact events.Fact) {
	state := ""
	switch f := fact.(type) {
	case *eventv1.SampleClosed:
		if p, ok := t.pipelines[id]; ok {
			p.report = f.GetReport()
			t.pipelines[strings.Clone(id)] = p
		}
		return
	case *eventv1.PipelineSubmitted:
		t.beginPipeline(id, pipeline{begin: r.Time, span: "pipeline-" + id})
		return
	case *eventv1.PipelineResumed:
		t.beginPipeline(id, pipeline{begin: r.Time, span: fmt.Sprintf("pipeline-%s/%d", id, r.Rev)})
		return
	case *eventv1.PipelineCompleted:
		state = "completed"
	case *eventv1.PipelineFailed:
		state = "failed"
	case *eventv1.PipelineCancelled:
		state = "cancelled"
	default:
		return
	}
	p, ok := t.pipelines[id]
	if !ok {
		return
	}
	delete(t.pipelines, id)
	attrs := []attribute.KeyValue{attribute.String("shardy.pipeline", id), attribute.String("shardy.state", state)}
	if state == "completed" && p.report != nil {
		attrs = append(attrs, attribute.String("shardy.statement", sample.Statement(p.report)))
	}
	t.send(trace.SpanContext{}, TraceID(id), p.span, "pipeline", p.begin, r.Time, state == "failed", state, attrs)
}

func (t *Traces) beginPipeline(id string, p pipeline) {
	if len(t.pipelines) >= t.max {
		t.missed.Add(1)
		return
	}
	t.pipelines[strings.Clone(id)] = p
}

// spanContext returns the context of the named span, which need not have been sent yet.
func spanContext(id trace.TraceID, name string) trace.SpanContext {
	return trace.NewSpanContext(trace.SpanContextConfig{TraceID: id, SpanID: spanID(name)})
}

// send queues one finished span for export.
func (t *Traces) send(parent trace.SpanContext, id trace.TraceID, name, kind string, begin, end time.Time, failed bool, why string, attrs []attribute.KeyValue) {
	ctx := withIDs(context.Background(), id, spanID(name))
	if parent.IsValid() {
		ctx = trace.ContextWithRemoteSpanContext(ctx, parent)
	}
	_, span := t.tracer.Start(ctx, kind, trace.WithTimestamp(begin), trace.WithAttributes(attrs...))
	if failed {
		span.SetStatus(codes.Error, why)
	}
	span.End(trace.WithTimestamp(end))
}

// enumName returns an enum value's name in lower case without prefix, or its number if the value is
// unknown.
func enumName[E interface {
	~int32
	String() string
}](v E, prefix string) string {
	name, ok := strings.CutPrefix(v.String(), prefix)
	if !ok {
		return strconv.Itoa(int(v))
	}
	return strings.ToLower(name)
}
