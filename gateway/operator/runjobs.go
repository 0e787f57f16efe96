package operator

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/projections/tenants"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

const (
	// maxStreamedBytes is the maximum size of one RunJobs request message. It is lower than the
	// limit for unary calls, because many more streams may be open.
	maxStreamedBytes = 4 << 20
	// acceptDelay is how long the acknowledgement of a submission is delayed, so that it can share
	// a response with a verdict.
	acceptDelay = 10 * time.Millisecond
)

var jobStreamServiceDecl = service{
	name: op.JobStreamServiceName,
	handler: func(a *API, opts connect.HandlerOption) (string, http.Handler) {
		return op.NewJobStreamServiceHandler(a.jobStreamService, opts)
	},
	procedures: map[string]procedure{
		op.JobStreamServiceRunJobsProcedure: {
			roles:     access.Submitters,
			heartbeat: constantHeartbeat(&operatorv1.RunJobsResponse{}),
		},
	},
	requestBytes: func(configured int) int { return min(configured, maxStreamedBytes) },
	limits: fieldLimits{
		"shardy.operator.v1.RunJobsRequest.jobs": MaxBatch,
	},
}

// jobStreamService submits jobs and reports their outcomes on one stream.
type jobStreamService struct {
	quotas     *tenants.Quotas // may be nil
	watchQueue int             // see Config.WatchQueue
	hub        *hub
	policies   *policyCache
	entities   *entityReader
	submitter  *jobSubmitter
}

func newJobStreamService(c *components) *jobStreamService {
	return &jobStreamService{
		quotas:     c.deps.Quotas,
		watchQueue: c.cfg.WatchQueue,
		hub:        c.hub,
		policies:   c.policies,
		entities:   c.entities,
		submitter:  c.submitter,
	}
}

type runStream = connect.BidiStream[operatorv1.RunJobsRequest, operatorv1.RunJobsResponse]

// RunJobs submits the jobs that arrive on a stream, and reports their acceptance and outcome on the
// same stream. The call's goroutine receives, and a second goroutine sends.
func (svc *jobStreamService) RunJobs(ctx context.Context, stream *runStream) error {
	if err := stream.Send(&operatorv1.RunJobsResponse{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r := &jobRun{
		svc:      svc,
		caller:   callerOf(ctx),
		stream:   stream,
		wake:     newWakeup(),
		capacity: make(chan struct{}, min(MaxWatched, svc.watchQueue)),
		watched:  map[*runJob]struct{}{},
	}
	defer r.unwatch()
	sent := make(chan error, 1)
	go func() {
		err := r.send(ctx)
		if err != nil {
			cancel(err)
			stopReading(ctx)
		}
		sent <- err
	}()
	if err := r.receive(ctx); err != nil {
		cancel(err)
	}
	return <-sent
}

// jobRun is the state of one RunJobs call.
type jobRun struct {
	svc      *jobStreamService
	caller   *caller
	stream   *runStream
	wake     *wakeup
	capacity chan struct{} // semaphore with one token per job that is not yet fully reported
	count    uint64        // jobs received so far; used only by the receiving goroutine

	mu           sync.Mutex // guards the fields below and the fields of each runJob
	unreported   []*runJob  // jobs whose submission has not been reported, in order
	ended        []*runJob  // ended jobs whose submission has been reported but whose outcome has not
	watched      map[*runJob]struct{}
	timerPending bool // a timer will signal wake for the answered submissions
	inputClosed  bool // the client has closed its side of the stream
}

// runJob is one job of a RunJobs call.
type runJob struct {
	run       *jobRun
	id        string // immutable; empty if the job was rejected before it got an id
	submitted operatorv1.SubmittedJob
	end       operatorv1.EndedJob
	answered  bool
	existing  bool // the job was submitted before and may already have ended
	reported  bool // the job's acceptance has been reported
}

func (r *jobRun) receive(ctx context.Context) error {
	for {
		req, err := r.stream.Receive()
		if errors.Is(err, io.EOF) {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.inputClosed = true
			r.wake.signal()
			return nil
		}
		// Wait for the token's rate limit. Wait fails if the call would end before the limit allows
		// the request.
		if err == nil && r.caller.limit != nil && r.caller.limit.Wait(ctx) != nil {
			err = errRate
		}
		admission := r.svc.quotas.Begin()
		for i := 0; err == nil && i < len(req.Jobs); i++ {
			err = r.submit(ctx, admission, req.Jobs[i])
		}
		if err != nil {
			return err
		}
	}
}

// submit waits for capacity and then submits a job. It subscribes to the job first, so that the
// outcome cannot be missed.
func (r *jobRun) submit(ctx context.Context, admission *tenants.Admission, wanted *operatorv1.NewJob) error {
	select {
	case r.capacity <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	current, err := r.svc.policies.current(ctx)
	if err != nil {
		return err
	}
	admitted := r.svc.submitter.admitJob(ctx, admission, wanted)
	id, cmd, refused := r.svc.submitter.submission(ctx, r.caller, current, wanted, &admitted)
	j := &runJob{run: r, id: id}
	conclude := r.svc.submitter.conclude(ctx, &admitted, j.onSubmitted)
	j.submitted.Id = id
	j.end.Index = r.count
	r.count++
	r.mu.Lock()
	r.unreported = append(r.unreported, j)
	r.watched[j] = struct{}{}
	r.mu.Unlock()
	if refused != nil {
		conclude(nil, refused)
		return nil
	}
	r.svc.hub.watchJob(id, j)
	r.svc.submitter.submit(id, cmd, conclude)
	return nil
}

// onSubmitted records the result of the submission.
func (j *runJob) onSubmitted(reply any, err error) {
	r := j.run
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		setRefusal(&j.submitted, err)
	}
	accepted, _ := reply.(job.SubmitReply)
	j.answered = true
	j.existing = accepted.Existing
	if !r.timerPending {
		r.timerPending = true
		time.AfterFunc(acceptDelay, func() {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.timerPending = false
			r.wake.signal()
		})
	}
}

// push records the job's first outcome and ignores later updates.
func (j *runJob) push(u *operatorv1.JobUpdate) {
	r := j.run
	r.mu.Lock()
	defer r.mu.Unlock()
	if j.end.Update != nil || u.State == operatorv1.JobState_JOB_STATE_OPEN {
		return
	}
	j.end.Update = u
	if j.reported {
		r.ended = append(r.ended, j)
	}
	r.wake.signal()
}

// runBatch is one response and the follow-up work for the sender.
type runBatch struct {
	response operatorv1.RunJobsResponse
	finished []*runJob // jobs that are fully reported by this response
	existing []*runJob // resubmitted jobs whose state must be read from the log
	last     bool
}

func (r *jobRun) nextBatch() *runBatch {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := new(runBatch)
	for len(r.unreported) > 0 && r.unreported[0].answered && len(n.response.Submitted) < maxFlush {
		j := r.unreported[0]
		r.unreported[0], r.unreported = nil, r.unreported[1:]
		n.response.Submitted = append(n.response.Submitted, &j.submitted)
		switch j.reported = j.submitted.Code == 0; {
		case !j.reported:
			n.finished = append(n.finished, j)
		case j.end.Update != nil:
			r.ended = append(r.ended, j)
		case j.existing:
			n.existing = append(n.existing, j)
		}
	}
	ended := r.ended[:min(len(r.ended), maxFlush)]
	for _, j := range ended {
		n.response.Ended = append(n.response.Ended, &j.end)
	}
	n.finished = append(n.finished, ended...)
	r.ended = r.ended[len(ended):]
	for _, j := range n.finished {
		delete(r.watched, j)
	}
	if len(n.response.Submitted) == maxFlush || len(r.ended) > 0 {
		r.wake.signal()
	}
	n.last = r.inputClosed && len(r.watched) == 0
	return n
}

// send sends responses until the client has closed its side and all jobs are reported.
func (r *jobRun) send(ctx context.Context) error {
	for {
		select {
		case <-r.wake.ch:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		n := r.nextBatch()
		for _, j := range n.finished {
			r.svc.hub.unwatchJob(j.id, j)
			<-r.capacity
		}
		if len(n.response.Submitted)+len(n.response.Ended) > 0 {
			if err := r.stream.Send(&n.response); err != nil {
				return err
			}
		}
		for _, j := range n.existing {
			u, err := r.svc.entities.jobState(ctx, r.caller, j.id)
			if err != nil {
				return err
			}
			j.push(u)
		}
		if n.last {
			return nil
		}
	}
}

// unwatch removes the remaining subscriptions. It runs after the receiver and the sender have
// finished, which are the only writers of watched, so it does not need mu. It must not hold mu
// either, because the hub's lock is taken before the run's.
func (r *jobRun) unwatch() {
	for j := range r.watched {
		r.svc.hub.unwatchJob(j.id, j)
	}
}
