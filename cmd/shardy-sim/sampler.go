package main

import (
	"fmt"
	"math"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// These times are those of the real host's sampler.
const (
	samplerTickUs   = 200_000
	samplerPauseUs  = 2_000_000
	usageHalfLifeUs = 60_000_000
)

// maxCommands is the number of consecutive commands after which the planner is assumed to repeat itself.
const maxCommands = 1000

// A sampler connects the real planner to the pipeline and the referee. The referee has a CPU of its own, so it reports no delays.
type sampler struct {
	host    *host
	referee *referee
	planner *sample.Planner

	computing  int
	checksAtUs int64   // no check starts before this time
	usedUs     float64 // the sample's recent CPU time, as of usedAtUs
	usedAtUs   int64
}

func newSampler(h *host, r *referee, secret []byte) *sampler {
	view, _ := h.pipeline().SampleView()
	cfg := sample.Config{
		Pipeline:     thePipeline.ID,
		Secret:       secret,
		Referees:     r.trusted + 1,
		WrongResults: int(admission.QuarantineRules(nil).WrongResults),
	}
	s := &sampler{host: h, referee: r, planner: sample.NewPlanner(cfg, view)}
	h.every(samplerTickUs, s.advance)
	return s
}

func (s *sampler) now() time.Duration { return time.Duration(s.host.nowUs) * time.Microsecond }

// advance sends the planner's commands until it has none, and then starts its checks.
func (s *sampler) advance() {
	var cmd *eventv1.Command
	for range maxCommands {
		view, running := s.host.pipeline().SampleView()
		if !running || s.host.err != nil {
			return
		}
		s.planner.Observe(view, s.now())
		cmd = s.planner.Command(s.now())
		if cmd == nil {
			s.startChecks()
			return
		}
		s.host.require(thePipeline, cmd)
	}
	s.host.err = fmt.Errorf("the planner keeps sending %T", cmd.Kind)
}

func (s *sampler) startChecks() {
	for check, ok := s.planner.NextEarly(); ok; check, ok = s.planner.NextEarly() {
		s.computing++
		s.host.schedule(0, func() { s.record(check) })
	}
	for s.computing < s.referee.cores() && s.host.nowUs >= s.checksAtUs {
		check, ok := s.planner.Next(s.now())
		if !ok {
			return
		}
		s.computing++
		if check.Submission == nil && s.host.job(check.Jobs[0]).Checked() {
			s.host.schedule(0, func() { s.record(check) })
			continue
		}
		begins := func() { s.planner.RunBegins(s.now()) }
		s.referee.sample(s.recentUse(), begins, func(waitUs int64) { s.afterRun(check, waitUs) })
	}
}

func (s *sampler) recentUse() float64 {
	return s.usedUs * math.Exp2(-float64(s.host.nowUs-s.usedAtUs)/usageHalfLifeUs)
}

func (s *sampler) afterRun(check sample.Check, waitUs int64) {
	if waitUs > 0 {
		s.computing--
		s.planner.Postpone(check)
		s.checksAtUs = s.host.nowUs + min(waitUs, samplerPauseUs)
		return
	}
	s.usedUs = s.recentUse() + float64(s.referee.taskUs+checkOverheadUs)
	s.usedAtUs = s.host.nowUs
	s.planner.RunEnds(s.now())
	if check.Submission == nil {
		s.record(check)
		return
	}
	s.computing--
	s.planner.Hold(check, sample.Early{Ruling: rightRuling})
	s.advance()
}

func (s *sampler) record(check sample.Check) {
	s.computing--
	for _, id := range check.Jobs {
		review := &eventv1.ReviewJob{Sample: thePipeline.ID, Ruling: rightRuling}
		s.host.require(actors.JobAddress(id), &eventv1.Command{Kind: &eventv1.Command_ReviewJob{ReviewJob: review}})
	}
	s.planner.Done(check, right, s.now())
	s.advance()
}
