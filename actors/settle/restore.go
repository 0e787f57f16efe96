package settle

import (
	"slices"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// This file handles a log that was restored from a backup, and so has lost its end.

// onRestored applies the fact that directly follows the events that a restore has kept.
func (s *Settler) onRestored(f *eventv1.DeploymentRestored) {
	s.state.RestoredUs = f.AtUs
	s.state.VerdictUs = f.AtUs
	s.state.SinceRestore = nil
	for _, j := range s.jobs {
		j.Interrupted = true
		s.markInBackup(j)
	}
}

// markInBackup notes that a job's results precede a restore, and which of them the ledger has paid without numbers.
// It may have forgotten that when the job ends.
func (s *Settler) markInBackup(j *ledgerv1.PendingJob) {
	for _, slot := range j.Slots {
		if slot.Arrival == nil {
			continue
		}
		slot.Arrival.InBackup = true
		if earlier := s.settlementOf(j.Id); earlier != nil && earlier.pays(slot.Result) {
			slot.Arrival.Paid = true
			s.void(slot.Arrival.Number)
		}
	}
}

// trackSinceRestore notes that a pipeline has started or ended, if the log has been restored.
func (s *Settler) trackSinceRestore(pipeline string, running bool) {
	i, found := slices.BinarySearch(s.state.SinceRestore, pipeline)
	switch {
	case running && !found && s.state.RestoredUs != 0:
		s.state.SinceRestore = slices.Insert(s.state.SinceRestore, i, pipeline)
	case !running && found:
		s.state.SinceRestore = slices.Delete(s.state.SinceRestore, i, i+1)
	}
}

// interrupted reports whether a pipeline may have submitted its next jobs before, in a lost part of the log.
func (s *Settler) interrupted(pipeline string) bool {
	_, later := slices.BinarySearch(s.state.SinceRestore, pipeline)
	return s.state.RestoredUs != 0 && pipeline != "" && !later
}

// EscrowsRecovered reports whether RecoverEscrows has been called.
func (s *Settler) EscrowsRecovered() bool { return s.state.EscrowsRecovered }

// RecoverEscrows requests refunds for those of the sender's open escrows whose jobs are not open, and
// returns their number. The Settler SHOULD have read the whole log. A job that is submitted again later
// is paid all the same.
func (s *Settler) RecoverEscrows(jobs []string) (refunds int) {
	pending := map[string]bool{}
	for d := range s.pending() {
		pending[d.Job] = true
	}
	for _, job := range jobs {
		if s.escrowed(job) {
			s.countEscrow(job, s.config.Escrow(job))
		}
		if !pending[job] && !s.jobs[job].GetEscrowed() {
			s.requestRefund(&ledgerv1.PendingJob{Id: job, Escrowed: true}, noVerdict)
			refunds++
		}
	}
	s.state.EscrowsRecovered = true
	return refunds
}
