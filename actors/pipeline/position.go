package pipeline

import eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"

// A position locates the current stage among the stages of the pipeline's spec. A reduction repeats one of them
// under new stage numbers, so the stage number is not an index.
type position struct {
	index   int  // in the spec's stages
	repeats bool // the stage is a level of a reduction, and another level follows
}

// advance moves to a stage that starts, and returns its spec. current is the spec of the stage that has ended.
// The next level of a reduction keeps that one, because a resumption may have changed it.
func (p *position) advance(
	f *eventv1.StageStarted, spec *eventv1.PipelineSpec, current *eventv1.StageSpec,
) *eventv1.StageSpec {
	repeated := p.repeats
	p.repeats = f.Repeats
	if repeated {
		return current
	}
	if f.Stage > 0 {
		p.index++
	}
	return stageAt(spec, p.index)
}

// next returns the spec of the stage that follows the current one, or nil if there is none.
func (p position) next(spec *eventv1.PipelineSpec, current *eventv1.StageSpec) *eventv1.StageSpec {
	if p.repeats {
		return current
	}
	return stageAt(spec, p.index+1)
}

// later returns the number of stages that are known to follow the current one.
func (p position) later(spec *eventv1.PipelineSpec) uint32 {
	n := uint32(max(len(spec.GetStages())-p.index-1, 0))
	if p.repeats {
		n++
	}
	return n
}

// stageAt returns the spec's stage with the given index, or nil if there is none.
func stageAt(spec *eventv1.PipelineSpec, index int) *eventv1.StageSpec {
	if index >= len(spec.GetStages()) {
		return nil
	}
	return spec.Stages[index]
}
