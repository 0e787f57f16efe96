package settlement

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"iter"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/settle"
	"github.com/shardy-network/orchestrator/events/logread"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	acknowledgeEvery = 15 * time.Second // least time between two batches of acknowledgements
	maxAcknowledged  = 8192             // workers in a batch; the others ask again
	// askInterval exceeds the time between two requests of a worker that awaits payment.
	askInterval = 35 * time.Second
	// requestLife is the time after which a request that was not repeated is forgotten.
	requestLife = 2 * askInterval
)

// acknowledgements collects the jobs for the next ledgerv1.Acknowledgement.
type acknowledgements struct {
	requests map[string]request // the most credible request, by the worker's key
	jobs     map[string]string  // by the worker's key
	next     time.Time          // the earliest time of the next batch
}

// request asks for the acknowledgement of a job.
//
// Anyone can send one in a worker's name, and each payment allows only one acknowledgement. A stranger
// could waste it on a job that the worker no longer asks about. A stranger learns the worker's jobs from
// the verdicts of paid ranges, however, whereas a busy worker also names later ones.
type request struct {
	job       string    // the job to acknowledge
	latest    string    // the last of the worker's jobs that the request names
	latestAt  time.Time // the time of the worker's result for latest
	private   bool      // no paid range had disclosed latest
	since, at time.Time // when the first and the last request for the worker arrived
}

// choose returns the more credible of r and the later request next.
func (r request) choose(next request) request {
	if next.at.Sub(r.at) > requestLife {
		return next
	}
	next.since = r.since
	switch {
	case next.job == r.job:
		next.private = next.private || r.private
	case next.private:
	case r.private || next.latestAt.Before(r.latestAt):
		return r
	case next.latest == r.latest:
		next.job = next.latest // The requests contradict each other, but an idle worker asks about its last job.
	}
	return next
}

// Acknowledge asks for a ledgerv1.Acknowledgement of one of the jobs, on behalf of a worker that verifies
// the ledger but knows no ranges. The jobs are the worker's first and last since its last payment, in order.
//
// The request need not be authenticated: it has an effect at most once for each payment to the worker, and
// only for a job outside pools whose result from that worker is in the log. It may be lost, and SHOULD be
// repeated.
func (s *Settlement) Acknowledge(ctx context.Context, worker []byte, jobs []string) {
	state := s.config.Ledger.State()
	if s.config.Streams == nil || len(worker) != ed25519.PublicKeySize || state.Rules() < ledger.RulesPerWorker {
		return
	}
	job, _ := s.firstComputed(ctx, worker, slices.All(jobs))
	if job == "" || state.Acknowledged(s.settlerConfig.Sender, job) {
		return
	}
	r := request{job: job, since: s.now(), at: s.now()}
	r.latest, r.latestAt = s.firstComputed(ctx, worker, slices.Backward(jobs))
	r.private = r.latestAt.UnixMicro() > state.Cursor(s.settlerConfig.Sender).GetTimeUs()
	if !r.private && !s.mayAcknowledge(state, worker, job) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r = s.acknowledged.note(string(worker), r)
	// Unless the request must have come from the worker, the worker gets the time to send its own.
	credible := r.private || s.now().Sub(r.since) >= askInterval
	if credible && s.mayAcknowledge(state, worker, r.job) && len(s.acknowledged.jobs) < maxAcknowledged {
		s.acknowledged.jobs[string(worker)] = r.job
		signal(s.wakeSender)
	}
}

// note records a request, and returns the most credible one for its worker.
func (a *acknowledgements) note(worker string, r request) request {
	old, known := a.requests[worker]
	if !known && len(a.requests) >= maxAcknowledged {
		maps.DeleteFunc(a.requests, func(_ string, old request) bool { return r.at.Sub(old.at) > requestLife })
	}
	r = old.choose(r)
	if known || len(a.requests) < maxAcknowledged {
		a.requests[worker] = r
	}
	return r
}

// firstComputed returns the first of the jobs for which the log has a result of the worker, and the time of
// that result. It returns "" if there is none.
func (s *Settlement) firstComputed(ctx context.Context, worker []byte, jobs iter.Seq2[int, string]) (string, time.Time) {
	for _, job := range jobs {
		if job == "" || len(job) > ledger.MaxJobBytes || !utf8.ValidString(job) {
			continue
		}
		if at := s.resultTime(ctx, worker, job); !at.IsZero() {
			return job, at
		}
	}
	return "", time.Time{}
}

// resultTime returns the time at which the log recorded a worker's result for a job. It returns the zero time
// if it cannot read one, or if the job belongs to a pool, whose jobs must not become public.
func (s *Settlement) resultTime(ctx context.Context, worker []byte, job string) (at time.Time) {
	first, err := logread.Deletable(s.config.Streams, actors.Address{Room: actors.JobType, ID: job}.Stream()).FirstFact(ctx)
	submitted, ok := first.Fact.(*eventv1.JobSubmitted)
	if err != nil || !ok || submitted.GetSpec().GetPool() != "" {
		return time.Time{}
	}
	// Slots are numbered in the order of their creation, so the first empty stream ends the search.
	for slot, exists := uint32(0), true; exists && at.IsZero() && slot < ledger.MaxResults; slot++ {
		exists = false
		var own *eventv1.AssignmentDispatched
		err := logread.Deletable(s.config.Streams, actors.SlotAddress(job, slot).Stream()).CatchUp(ctx, 0, func(e logread.Entry) error {
			exists = true
			switch f := e.Fact.(type) {
			case *eventv1.AssignmentDispatched:
				if bytes.Equal(f.Worker, worker) {
					own = f
				}
			case *eventv1.ResultReturned:
				if own != nil && own.Attempt == f.Attempt {
					at = e.Time
				}
			}
			return nil
		})
		if err != nil {
			return time.Time{}
		}
	}
	return at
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
	for _, j := range jobs {
		delete(a.requests, string(j.Worker))
	}
	clear(a.jobs)
	for some := range slices.Chunk(jobs, settle.MaxAcknowledged) {
		s.settler.Acknowledge(some)
	}
}
