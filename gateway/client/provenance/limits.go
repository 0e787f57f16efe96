package provenance

import (
	"context"
	"math"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// MaxLimits is the number of resumptions whose limits a statement keeps. They are the latest ones.
const MaxLimits = 32

// Limits are the limits of a stage after a resumption.
type Limits struct {
	Stage     uint32 `json:"stage"` // counted from 0
	Fuel      uint64 `json:"fuel,string"`
	Memory    uint64 `json:"memory,omitempty"` // in bytes; 0 for that of the command
	MaxOutput uint64 `json:"maxOutput,omitempty"`
}

func (l Limits) valid() bool {
	return l.Fuel > 0 && l.Fuel <= math.MaxInt64 && l.Memory <= link.MaxMemory
}

// A variant has the memory of each stage, and says whether the stages are in their ordinary form. A program can observe
// both, and a chunk keeps the output of the variant with which it was computed or reused.
type variant struct {
	memory   []uint64
	ordinary bool
}

// applyLimits raises the limits of the work to those of the recorded resumptions. It lowers none, because a lower limit
// would excuse omissions. A higher one only lets a chunk have the output that its program computes.
func (v *verifier) applyLimits() (err error) {
	stages := v.work.Stages
	var memory []uint64
	for _, p := range stages {
		memory = append(memory, p.memory)
	}
	if slices.ContainsFunc(stages, func(p *Program) bool { return p.Resumable }) {
		v.earlier = append(v.earlier, variant{memory: slices.Clone(memory), ordinary: true})
	}
	lowered := false
	for _, l := range v.claim.Limits {
		if l.Stage >= uint32(len(stages)) {
			return Differencef("the file has limits for a stage that the command lacks")
		}
		p := stages[l.Stage]
		lowered = lowered || l.Fuel < p.Fuel || l.Memory > 0 && l.Memory < memory[l.Stage] || l.MaxOutput > 0 && l.MaxOutput < p.MaxOutput
		p.Fuel = max(p.Fuel, l.Fuel)
		p.MaxOutput = max(p.MaxOutput, min(l.MaxOutput, maxOutputBytes))
		if l.Memory > memory[l.Stage] {
			v.earlier = append(v.earlier, variant{memory: slices.Clone(memory)})
			memory[l.Stage] = l.Memory
		}
		v.note("stage %d was resumed with --fuel %d --memory %d --max-output %d", l.Stage+1, p.Fuel, memory[l.Stage]>>20, p.MaxOutput)
	}
	if v.claim.MaxFailures > v.work.MaxFailures {
		v.work.MaxFailures = v.claim.MaxFailures
		v.note("the pipeline was resumed with --max-failures %d", v.work.MaxFailures)
	}
	unrecorded := v.claim.Resumed && len(v.claim.Limits) == 0 // An earlier release wrote the file, or a job was edited.
	if lowered || unrecorded {
		v.resumed = "the pipeline was resumed, perhaps with other limits"
		v.otherLimit = v.resumed
	}
	v.commanded = stages
	v.work.Stages, err = variant{memory: memory}.of(stages)
	return err
}

// of returns the variant of some leading stages of the command.
func (a variant) of(stages []*Program) ([]*Program, error) {
	stages = slices.Clone(stages)
	for i, p := range stages {
		if a.memory[i] == p.memory && !(a.ordinary && p.Resumable) {
			continue
		}
		program, settings, err := link.Unbind(p.source)
		if err != nil {
			return nil, err
		}
		if a.memory[i] != p.memory {
			settings.Memory = a.memory[i]
		}
		settings.Resumable = settings.Resumable && !a.ordinary
		module, err := link.Bind(program, settings)
		if err != nil {
			return nil, err
		}
		stages[i] = new(*p)
		if err := stages[i].Prepare(module); err != nil {
			return nil, err
		}
	}
	return stages, nil
}

// compute passes a chunk through the first n stages. If that does not give the claimed output, an earlier variant may.
func (v *verifier) compute(ctx context.Context, boxes pool, chunk input, use outputUse, n int, claimed Output) (result, error) {
	isClaimed := func(res result) bool { return res.Status == sandbox.OK && res.sum == claimed.SHA256 }
	res, err := boxes.run(ctx, chunk, use, v.work.Stages[:n]...)
	switch {
	case err != nil || len(v.earlier) == 0:
		return res, err
	case claimed.Failure != "" && res.Status != sandbox.OK && !slices.Equal(v.work.Stages[:n], v.commanded[:n]):
		return boxes.run(ctx, chunk, use, v.commanded[:n]...) // The file's author must not cause a failure by choosing the memory.
	case !claimed.SHA256.valid() || isClaimed(res):
		return res, nil
	}
	for _, a := range v.earlier {
		stages, err := a.of(v.commanded[:n])
		if err != nil {
			return res, err
		}
		if other, err := boxes.run(ctx, chunk, use, stages...); err != nil || isClaimed(other) {
			v.varied.Add(1)
			return other, err
		}
	}
	return res, nil
}
