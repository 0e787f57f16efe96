package settlement

import (
	"crypto/ed25519"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	acknowledgeEvery = 15 * time.Second // least time between two batches of acknowledgements
	maxAcknowledged  = 8192             // workers in a batch; the others ask again
)

// acknowledgements collects the jobs for the next ledgerv1.Acknowledgement.
type acknowledgements struct {
	jobs map[string]string // by the worker's key
	next time.Time         // the earliest time of the next batch
}

// Acknowledge asks for a ledgerv1.Acknowledgement of a job, on behalf of a worker that verifies the
// ledger but knows no ranges. It has an effect at most once for each payment to the worker, so the
// request need not be authenticated. It may be lost, and SHOULD be repeated.
func (s *Settlement) Acknowledge(worker []byte, job string) {
	if len(worker) != ed25519.PublicKeySize || job == "" || len(job) > ledger.MaxJobBytes || !utf8.ValidString(job) {
		return
	}
	if !s.mayAcknowledge(s.config.Ledger.State(), worker, job) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.acknowledged.jobs) < maxAcknowledged {
		s.acknowledged.jobs[string(worker)] = job
		signal(s.wakeSender)
	}
}

func (s *Settlement) mayAcknowledge(state ledger.State, worker []byte, job string) bool {
	e := state.Earnings(s.settlerConfig.Sender, worker)
	return e.GetEarned() > e.GetAcknowledgedEarned() && !state.Acknowledged(s.settlerConfig.Sender, job)
}

// queueAcknowledgements passes the collected jobs to the Settler, if that is due. s.mu must be held.
func (s *Settlement) queueAcknowledgements(state ledger.State) {
	a := &s.acknowledged
	if len(a.jobs) == 0 || s.now().Before(a.next) {
		return
	}
	a.next = s.now().Add(acknowledgeEvery)
	if _, waiting, sent := s.settler.Open(); s.shortfall != nil || sent >= settle.MaxSent/2 || waiting >= largeBacklog {
		return // Nothing is being executed, and the same requests would fill the queue.
	}
	var jobs []*ledgerv1.AcknowledgedJob
	for _, worker := range slices.Sorted(maps.Keys(a.jobs)) {
		if s.mayAcknowledge(state, []byte(worker), a.jobs[worker]) {
			jobs = append(jobs, &ledgerv1.AcknowledgedJob{Worker: []byte(worker), Job: a.jobs[worker]})
		}
	}
	clear(a.jobs)
	for some := range slices.Chunk(jobs, settle.MaxAcknowledged) {
		s.settler.Acknowledge(some)
	}
}
