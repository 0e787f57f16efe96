package pipeline

import (
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A position locates the current stage among the stages of the pipeline's spec. A reduction repeats one of them
// under new stage numbers, so the stage number is not an index.
type position struct {
	stages  []*eventv1.StageSpec // with the changes of all resumptions; copied on write
	index   int
	repeats bool // the stage is a level of a reduction, and another level follows
}

// advance moves to a stage that starts, and returns its spec.
func (p *position) advance(f *eventv1.StageStarted) *eventv1.StageSpec {
	if f.Stage > 0 && !p.repeats {
		p.index++
	}
	p.repeats = f.Repeats
	return p.at(p.index)
}

// amend replaces the spec of the current stage.
func (p *position) amend(work *eventv1.StageSpec) {
	if p.index < len(p.stages) {
		p.stages = slices.Clone(p.stages)
		p.stages[p.index] = work
	}
}

// next returns the spec of the stage that follows the current one, or nil if there is none.
func (p position) next() *eventv1.StageSpec {
	if p.repeats {
		return p.at(p.index)
	}
	return p.at(p.index + 1)
}

// later returns the number of stages that are known to follow the current one.
func (p position) later() uint32 {
	n := uint32(max(len(p.stages)-p.index-1, 0))
	if p.repeats {
		n++
	}
	return n
}

func (p position) at(index int) *eventv1.StageSpec {
	if index >= len(p.stages) {
		return nil
	}
	return p.stages[index]
}
