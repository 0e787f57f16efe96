package settle

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Limits on the state for pipelines with a bound.
const (
	pagePayments = 512 // payments in a page
	// maxRemembered limits the distrusted workers of pipelines that have ended and hold nothing. They
	// matter only if such a pipeline is resumed or one of its jobs ends late.
	maxRemembered = 10_000
	// maxCorrected limits the corrected jobs. They matter only if a pipeline ends before it has
	// distrusted their workers.
	maxCorrected = 10_000
)

// applyPipelineFact tracks whether a pipeline is running, and whom it distrusts. A pipeline that fails
// or is cancelled is paid like one that completes, because its client can read and reuse its outputs.
func (s *Settler) applyPipelineFact(id string, fact events.Fact) {
	p := s.pipelines[id]
	switch f := fact.(type) {
	case *eventv1.PipelineSubmitted:
		s.trackSinceRestore(id, true)
		if p != nil { // An earlier pipeline with this ID was paid and dropped.
			p.Distrusted = nil
		}
		if f.GetSpec().GetSample().GetMaxWrongPerMillion() > 0 {
			s.trackPipeline(id).Ended = false
		}
	case *eventv1.PipelineResumed:
		// The fact does not say whether the pipeline has a bound. Without one, nothing will be held.
		p = s.trackPipeline(id)
		if s.PaysRanges() && paymentsDue(p) {
			s.detachPayments(p)
		}
		p.Ended = false
	case *eventv1.WorkersDistrusted:
		if p != nil {
			distrust(p, f.Workers)
		}
	case *eventv1.PipelineCompleted, *eventv1.PipelineFailed, *eventv1.PipelineCancelled:
		s.trackSinceRestore(id, false)
		if p != nil {
			p.Ended = true
			s.forgetPipelines()
		}
	}
}

// detachPayments moves the payments of p to an entry of their own, so that they stay due while p runs again.
func (s *Settler) detachPayments(p *ledgerv1.HeldPipeline) {
	ended := s.trackPipeline(fmt.Sprint(p.Id, " at ", s.state.Position))
	ended.Distrusted = slices.Clone(p.Distrusted)
	ended.Pages = append(ended.Pages, p.Pages...)
	ended.Payments = append(ended.Payments, p.Payments...)
	p.Pages = nil
	p.Payments = nil
}

// trackPipeline returns the state of a pipeline. An unknown pipeline has ended and was forgotten.
func (s *Settler) trackPipeline(id string) *ledgerv1.HeldPipeline {
	p := s.pipelines[id]
	if p == nil {
		p = &ledgerv1.HeldPipeline{Id: id, Ended: true}
		s.pipelines[id] = p
		s.state.Pipelines = append(s.state.Pipelines, p)
	}
	return p
}

// forgetPipelines removes the pipelines that have ended and hold nothing, except for the latest ones
// that distrust workers.
func (s *Settler) forgetPipelines() {
	remembered := 0
	for _, p := range slices.Backward(s.state.Pipelines) {
		if !p.Ended || holdsPayments(p) {
			continue
		}
		if len(p.Distrusted) == 0 || remembered >= maxRemembered {
			delete(s.pipelines, p.Id)
		}
		remembered += len(p.Distrusted)
	}
	s.state.Pipelines = slices.DeleteFunc(s.state.Pipelines, func(p *ledgerv1.HeldPipeline) bool { return s.pipelines[p.Id] == nil })
	if !slices.ContainsFunc(s.state.Pipelines, holdsPayments) {
		s.state.Corrected = nil
	}
}

func distrust(p *ledgerv1.HeldPipeline, workers [][]byte) {
	for _, w := range workers {
		if i, found := slices.BinarySearchFunc(p.Distrusted, w, bytes.Compare); !found {
			p.Distrusted = slices.Insert(p.Distrusted, i, w)
		}
	}
}

func heldPayments(p *ledgerv1.HeldPipeline) int {
	return len(p.GetPages())*pagePayments + len(p.GetPayments())
}

func holdsPayments(p *ledgerv1.HeldPipeline) bool { return heldPayments(p) > 0 }

// hold keeps a payment until its pipeline has ended. Its slash, if any, is in pay.Then and has not
// been scheduled.
func (s *Settler) hold(pipeline string, pay *ledgerv1.Deed) {
	p := s.trackPipeline(pipeline)
	p.Payments = append(p.Payments, pay)
}

// noteCorrection remembers a corrected job, because its payment may be in a page.
func (s *Settler) noteCorrection(job string) {
	if !slices.ContainsFunc(s.state.Pipelines, holdsPayments) {
		return
	}
	if len(s.state.Corrected) >= maxCorrected {
		s.state.Corrected = s.state.Corrected[1:]
	}
	s.state.Corrected = append(s.state.Corrected, job)
}

// Spill moves held payments from the Settler's state to pages. When write returns nil, the page MUST
// be durable under its name, which is its SHA-256.
func (s *Settler) Spill(write func(name [32]byte, page []byte) error) error {
	for _, p := range s.state.Pipelines {
		for len(p.Payments) >= pagePayments {
			name, err := s.writePage(p.Payments[:pagePayments], write)
			if err != nil {
				return fmt.Errorf("storing the held payments of pipeline %s: %w", p.Id, err)
			}
			p.Pages = append(p.Pages, name[:])
			p.Payments = slices.Delete(p.Payments, 0, pagePayments)
		}
	}
	return nil
}

// writePage stores payments as a page, and returns its name.
func (s *Settler) writePage(payments []*ledgerv1.Deed, write func([32]byte, []byte) error) ([32]byte, error) {
	page, err := proto.MarshalOptions{Deterministic: true}.Marshal(&ledgerv1.PaymentPage{Payments: payments, Number: s.state.Pages})
	if err != nil {
		return [32]byte{}, err
	}
	name := sha256.Sum256(page)
	if err := write(name, page); err != nil {
		return name, err
	}
	s.state.Pages++
	return name, nil
}

// readPage returns the payments in a page.
func readPage(name [32]byte, read func([32]byte) ([]byte, error)) ([]*ledgerv1.Deed, error) {
	encoded, err := read(name)
	if err != nil {
		return nil, err
	}
	page := new(ledgerv1.PaymentPage)
	if sha256.Sum256(encoded) != name || proto.Unmarshal(encoded, page) != nil {
		return nil, fmt.Errorf("%w: page %x has changed", ErrCheckpoint, name)
	}
	return page.Payments, nil
}

// Pages returns the names of the pages that the Settler's state refers to.
func (s *Settler) Pages() (names [][32]byte) {
	for _, p := range s.state.Pipelines {
		for _, name := range p.Pages {
			names = append(names, [32]byte(name))
		}
	}
	return names
}

// Held returns the number of the pipelines' payments that Release has yet to queue, and the number of
// results that it has left unpaid because their workers were distrusted.
func (s *Settler) Held() (held int, forfeited uint64) {
	for _, p := range s.state.Pipelines {
		held += heldPayments(p)
	}
	return held - s.Backlog(), s.state.Forfeited
}

// validPipeline reports whether a decoded pipeline has well-formed page names, and a decision in each
// of its operations.
func validPipeline(p *ledgerv1.HeldPipeline) bool {
	badName := func(name []byte) bool { return len(name) != sha256.Size }
	undecided := func(d *ledgerv1.Deed) bool { return d.Decision == nil || d.Then != nil && d.Then.Decision == nil }
	return !slices.ContainsFunc(p.Pages, badName) && !slices.ContainsFunc(p.Payments, undecided)
}
