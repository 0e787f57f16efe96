package settle

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxSearchedPages limits the pages of held payments that Needs reads. They have half a million payments.
const maxSearchedPages = 1024

// Needs reports for each job whether its events must stay in the log, because a new Settler would need them. That is so
// while the job is open, while an operation or a range for it is not executed, and for good if an unrecorded branch
// begins with one of its results. It is so for all jobs while more than maxSearchedPages of held payments are due.
//
// A job with results but no verdict stays until the ledger's set covers them, because a restore may reopen it.
//
// A job also stays while the ledger has its escrow or its settlement. If its ID were used again in that time, the
// settlement would count for the new results.
//
// The jobs and their pipelines MUST have been deleted before Position. The functions return what Spill and StoreVerdicts
// have written. After an error that wraps ErrCheckpoint, only a new Settler can answer.
func (s *Settler) Needs(jobs []string, readHeld, readVerdicts func(name [32]byte) ([]byte, error)) ([]bool, error) {
	pages := s.duePages()
	if len(pages) > maxSearchedPages {
		return slices.Repeat([]bool{true}, len(jobs)), nil
	}
	needed := make(neededJobs, len(jobs))
	for _, job := range jobs {
		open := s.jobs[job] != nil && !s.jobs[job].Dead // A deleted dead letter cannot be requeued.
		needed[job] = open || s.escrowed(job) || s.settled(job)
	}
	for _, r := range s.state.Abandoned {
		needed.add(r.Job)
	}
	needed.addOperations(slices.Collect(s.pending()))
	needed.addOperations(s.state.Doubts)
	for _, p := range s.state.Pipelines {
		needed.addOperations(p.Payments)
	}
	for _, name := range pages {
		payments, err := readPage([32]byte(name), readHeld)
		if err != nil {
			return nil, fmt.Errorf("reading held payments: %w", err)
		}
		needed.addOperations(payments)
	}
	if err := needed.addRanges(s.state.Ranges, readVerdicts); err != nil {
		return nil, err
	}
	answers := make([]bool, len(jobs))
	for i, job := range jobs {
		answers[i] = needed[job]
	}
	return answers, nil
}

// duePages returns the names of the pages of the backlog, and of the pipelines that have ended.
func (s *Settler) duePages() (names [][]byte) {
	for _, p := range s.state.Pipelines {
		if p.Ended {
			names = append(names, p.Pages...)
		}
	}
	return names
}

// neededJobs has an entry for each job in question, and for no other.
type neededJobs map[string]bool

func (n neededJobs) add(job string) {
	if _, asked := n[job]; asked {
		n[job] = true
	}
}

func (n neededJobs) addOperations(all []*ledgerv1.Deed) {
	for _, d := range all {
		n.add(d.Job)
	}
}

func (n neededJobs) addVerdicts(all []*ledgerv1.Verdict) {
	for _, v := range all {
		n.add(v.Job)
	}
}

// addRanges adds the jobs of the unpaid ranges, and those with which an unrecorded branch begins. r may be nil.
func (n neededJobs) addRanges(r *ledgerv1.Ranges, read func([32]byte) ([]byte, error)) error {
	for _, b := range r.GetNumbering().GetBranches() {
		if b.Unrecorded && b.Job == "" {
			return fmt.Errorf("%w: an earlier release has not recorded the job with which a branch begins", ErrCheckpoint)
		}
		n.add(b.Job)
	}
	n.addVerdicts(r.GetOpen().GetVerdicts())
	n.addVerdicts(r.GetClosed().GetVerdicts())
	for _, name := range slices.Concat(r.GetOpen().GetPages(), r.GetClosed().GetPages()) {
		if len(name) != sha256.Size {
			return fmt.Errorf("%w: a page of verdicts has no name", ErrCheckpoint)
		}
		encoded, err := read([32]byte(name))
		if err != nil {
			return fmt.Errorf("reading the verdicts of an unpaid range: %w", err)
		}
		page := new(ledgerv1.VerdictPage)
		if sha256.Sum256(encoded) != [32]byte(name) || proto.Unmarshal(encoded, page) != nil {
			return fmt.Errorf("page %x of the verdicts of an unpaid range has changed", name)
		}
		n.addVerdicts(page.Verdicts)
	}
	return nil
}
