package pipeline

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// MaxResumptions is the number of times that a pipeline can be resumed.
const MaxResumptions = 10_000

// stopped reports whether the pipeline has failed or was cancelled.
func (s *State) stopped() bool { return s.Phase == Failed || s.Phase == Cancelled }

// keepsOutputs reports whether the pipeline has stopped and still keeps the outputs of its stage up
// to date.
func (s *State) keepsOutputs() bool { return s.stopped() && s.underRules4() && !s.Tainted }

// CheckResumable returns nil if the pipeline can be resumed, and otherwise the reason. One that has completed can
// retry the chunks that its last stage has omitted.
func (s *State) CheckResumable() error {
	why := ""
	switch {
	case s.Deleted != nil:
		return actors.Deleted(s.Deleted)
	case !s.stopped() && (s.Phase != Completed || s.Results.table.Failed == 0):
		why = "it has neither failed nor been cancelled"
	case s.Tainted:
		why = "it has used an output that was later found to be wrong; submit it again"
	case !s.underRules4():
		why = "an earlier release accepted it; submit it again"
	case s.InputDeadlineUs != 0:
		why = "its input is incomplete; submit it again, which reuses its verified chunks"
	case s.Resumptions >= MaxResumptions:
		why = fmt.Sprintf("it has been resumed %d times; submit it again", MaxResumptions)
	default:
		return nil
	}
	return fmt.Errorf("%w: %s", ErrNotResumable, why)
}

// resume continues the pipeline and retries the failed chunks of its stage. If the pipeline has
// been resumed since the caller read it, the command is a repetition and does nothing.
func (s State) resume(c *eventv1.ResumePipeline, rules uint32) (actors.Decision, error) {
	if c.Resumptions < s.Resumptions {
		return actors.Decision{}, nil
	}
	if !isText(c.By, MaxText) {
		return actors.Decision{}, malformed("by: want at most %d bytes of UTF-8", MaxText)
	}
	if len(c.Distrusted) > 0 {
		return s.recheck(c)
	}
	if err := s.CheckResumable(); err != nil {
		return actors.Decision{}, err
	}
	if s.Phase == Completed && rules < 8 {
		return actors.Decision{}, fmt.Errorf("%w: it has completed; repeat this once all members of the cluster are upgraded", ErrNotResumable)
	}
	if earlier := s.Failures - s.Results.table.Failed; c.MaxFailures < earlier {
		return actors.Decision{}, malformed("max_failures %d: %d chunks of earlier stages have failed, and cannot be retried", c.MaxFailures, earlier)
	}
	if c.Template != nil {
		if err := checkStage(withTemplate(s.Work, c.Template), s.Spec.GetPool(), s.Manifest); err != nil {
			return actors.Decision{}, err
		}
	}
	return s.resumeWith(nil, &eventv1.PipelineResumed{
		By:          c.By,
		Retries:     true,
		Template:    c.Template,
		MaxFailures: c.MaxFailures,
	})
}

// resumeWith appends a resumption to facts. If the stage has nothing left to compute, it ends at once.
func (s State) resumeWith(facts []events.Fact, resumed *eventv1.PipelineResumed) (actors.Decision, error) {
	s = s.applyResumed(resumed)
	return actors.Decision{Facts: append(append(facts, resumed), s.conclude(false)...)}, nil
}

// applyResumed returns the state after a resumption. The jobs that a user has requeued or edited keep
// their chunks, unless they were cancelled with the pipeline or are retried.
func (s State) applyResumed(f *eventv1.PipelineResumed) State {
	s.retried = nil
	s.resumedBy = f.By
	for chunk, r := range s.Results.table.All() {
		if f.Retries && r.Failed() && !r.Reused {
			s.retried = append(s.retried, s.jobIDs().Resolve(s.Stage, chunk, s.claims().of(chunk).Job))
		}
	}
	s.changeChunks(f)
	if f.Template != nil {
		s.Work = withTemplate(s.Work, f.Template)
		s.position.amend(s.Work)
	}
	// A retry does not wait for a sample as large as that of the whole run, which could take as long as that run.
	if s.Phase == Completed && !f.Retries && s.checks.Stages() > 0 {
		s.checks.KeepSize()
	}
	s.Phase = Running
	s.Detail = ""
	s.By = ""
	s.MaxFailures = f.MaxFailures
	s.Resumptions++
	if s.checks.Stages() > 0 {
		s.checks.Reopen(s.Stage)
	}
	s.fillWindow()
	return s
}

func withTemplate(stage *eventv1.StageSpec, template *eventv1.JobSpec) *eventv1.StageSpec {
	changed := new(eventv1.StageSpec)
	proto.Merge(changed, stage)
	changed.Template = template
	if !bytes.Equal(template.GetModule(), stage.GetTemplate().GetModule()) {
		changed.OrdinaryModule = nil
	}
	return changed
}

// discardRetried returns the effects that discard the dead letters whose chunks the latest
// resumption retries. They are repeated after a restart until a chunk has settled, which shows that they have run,
// because the new jobs are submitted after them.
func (s *State) discardRetried() []actors.Effect {
	if len(s.retried) == 0 {
		return nil
	}
	return []actors.Effect{actors.DiscardJobs{
		Pipeline: s.ID,
		Jobs:     s.retried,
		By:       s.resumedBy,
		Reason:   "the pipeline was resumed, and retries the chunk",
	}}
}
