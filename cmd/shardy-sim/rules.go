package main

import (
	"github.com/shardy-network/orchestrator/actors/policy"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// rule is a verification policy to evaluate.
type rule struct {
	name string
	edit func(p *eventv1.JobPolicy, maxWrong uint32)
}

func (r rule) label() string { return r.name }

var rules = []rule{
	{"votes", func(*eventv1.JobPolicy, uint32) {}},
	{"votes of three", func(p *eventv1.JobPolicy, _ uint32) { p.Redundancy, p.Margin = 3, 3 }},
	{"allowance", func(p *eventv1.JobPolicy, maxWrong uint32) { p.MaxWrongPerMillion = maxWrong }},
	{"allowance in turn", func(p *eventv1.JobPolicy, maxWrong uint32) { p.MaxWrongPerMillion, p.InTurn = maxWrong, true }},
	{"known workers", func(p *eventv1.JobPolicy, maxWrong uint32) {
		p.MaxWrongPerMillion, p.InTurn, p.KnownAlone = maxWrong, true, true
	}},
}

// policyFor returns the default policy as modified by the named rule.
func policyFor(name string, maxWrong uint32, jobs int) *eventv1.Policy {
	p := policy.Default()
	p.Allowance = &eventv1.AllowancePolicy{Span: uint64(jobs)}
	for _, r := range rules {
		if r.name == name {
			r.edit(p.Standard, maxWrong)
		}
	}
	return p
}
