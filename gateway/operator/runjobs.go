package operator

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/job"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	// maxStreamedBytes bounds a request of RunJobs: there may be many more streams than other calls.
	maxStreamedBytes = 4 << 20
	// acceptPause is how long the news that a job was accepted waits for a verdict to travel with.
	acceptDelay = 10 * time.Millisecond
)

type runStream = connect.BidiStream[operatorv1.RunJobsRequest, operatorv1.RunJobsResponse]

// RunJobs submits what comes on a stream, and answers on it. The call's goroutine receives, another one sends.
func (a *API) RunJobs(ctx context.Context, stream *runStream) error {
	if err := stream.Send(&operatorv1.RunJobsResponse{}); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r := &jobRun{
		api: a, caller: callerOf(ctx), stream: stream, wake: newWakeup(), capacity: make(chan struct{}, min(MaxWatched, a.cfg.WatchQueue)),
		watched: map[*runJob]struct{}{},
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

// jobRun is one call of RunJobs.
type jobRun struct {
	api      *API
	caller   *caller
	stream   *runStream
	wake     *wakeup
	capacity chan struct{} // one token for each job of which something is still to be told
	count    uint64        // of jobs; the receiver's

	mu           sync.Mutex // guards what follows, and the fields of the jobs
	unreported   []*runJob  // whose submission was not told yet, in order
	ended        []*runJob  // whose submission was told, and whose end was not
	watched      map[*runJob]struct{}
	timerPending bool // news will ring for the submissions that are answered
	inputClosed  bool // the client has sent everything
}

// runJob is one job of such a call.
type runJob struct {
	run       *jobRun
	id        string // never changes; empty: it was refused before it had one
	submitted operatorv1.SubmittedJob
	end       operatorv1.EndedJob
	answered  bool
	existing  bool // it was submitted before, and may have ended long ago
	reported  bool // that it was accepted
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
		if err == nil && r.caller.limit != nil && r.caller.limit.Wait(ctx) != nil { // the call ends before its turn
			err = errRate
		}
		for i := 0; err == nil && i < len(req.Jobs); i++ {
			err = r.submit(ctx, req.Jobs[i])
		}
		if err != nil {
			return err
		}
	}
}

// submit hands a job over when there is room. It is watched first, so that its end cannot be missed.
func (r *jobRun) submit(ctx context.Context, wanted *operatorv1.NewJob) error {
	select {
	case r.capacity <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	a := r.api
	current, err := a.policies.current(ctx, a.deps.Log)
	if err != nil {
		return err
	}
	id, cmd, refused := a.submission(ctx, r.caller, current, wanted)
	j := &runJob{run: r, id: id}
	j.submitted.Id, j.end.Index = id, r.count
	r.count++
	r.mu.Lock()
	r.unreported, r.watched[j] = append(r.unreported, j), struct{}{}
	r.mu.Unlock()
	if refused != nil {
		j.onSubmitted(nil, refused)
		return nil
	}
	a.hub.watchJob(id, j)
	a.deps.Orchestrator.Tell(actors.JobAddress(id), cmd, j.onSubmitted)
	return nil
}

// answer takes the outcome of the submission.
func (j *runJob) onSubmitted(reply any, err error) {
	r := j.run
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		setRefusal(&j.submitted, err)
	}
	accepted, _ := reply.(job.SubmitReply)
	j.answered, j.existing = true, accepted.Existing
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

// push takes the first end of the job.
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

// runNews is what one response says, and what follows from it.
type runBatch struct {
	response operatorv1.RunJobsResponse
	finished []*runJob // nothing more is told of them
	existing []*runJob // the log says how they stand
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
	n.finished, r.ended = append(n.finished, ended...), r.ended[len(ended):]
	for _, j := range n.finished {
		delete(r.watched, j)
	}
	if len(n.response.Submitted) == maxFlush || len(r.ended) > 0 {
		r.wake.signal()
	}
	n.last = r.inputClosed && len(r.watched) == 0
	return n
}

// send tells news until all is told.
func (r *jobRun) send(ctx context.Context) error {
	for {
		select {
		case <-r.wake.ch:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		n := r.nextBatch()
		for _, j := range n.finished {
			r.api.hub.unwatchJob(j.id, j)
			<-r.capacity
		}
		if len(n.response.Submitted)+len(n.response.Ended) > 0 {
			if err := r.stream.Send(&n.response); err != nil {
				return err
			}
		}
		for _, j := range n.existing {
			u, err := r.api.jobState(ctx, r.caller, j.id)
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

// unwatch follows the end of receiver and sender, who alone change watched. The hub's lock comes before the run's.
func (r *jobRun) unwatch() {
	for j := range r.watched {
		r.api.hub.unwatchJob(j.id, j)
	}
}
