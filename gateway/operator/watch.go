package operator

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/actors/access"
	"github.com/shardy-network/orchestrator/events"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxFlush is the maximum number of updates in one response.
const maxFlush = 1024

type jobStream = connect.ServerStream[operatorv1.WatchJobsResponse]

// WatchJobs streams job updates. It subscribes, confirms that with an empty response, and sends the
// current state of the named jobs. It then sends every verdict, cancellation, discard and requeue.
// No update is lost between subscribing and reading the states, but one may be sent twice. A
// watcher that falls too far behind is ended with CodeResourceExhausted.
func (svc *jobService) WatchJobs(ctx context.Context, req *operatorv1.WatchJobsRequest, out *jobStream) error {
	if len(req.Ids) > MaxWatched {
		return invalidField("ids", "must have at most 10,000 entries")
	}
	if len(req.Ids) > 0 && req.After != nil {
		return invalidField("after", "cannot be combined with ids: a watch of named jobs starts with their current state")
	}
	c := callerOf(ctx)
	for _, id := range req.Ids {
		if err := events.CheckEntityID(id); err != nil {
			return err
		}
	}
	if len(req.Ids) == 0 && c.Is(access.Client) {
		svc.jobTenants.watchers.Add(1)
		defer svc.jobTenants.watchers.Add(-1)
	}
	s := &jobSender{svc: svc, caller: c, all: len(req.Ids) == 0, out: out}
	if req.After != nil {
		return s.watchLog(ctx, events.Position(*req.After))
	}
	w, end := svc.hub.watchJobs(req.Ids)
	defer end()
	if err := out.Send(&operatorv1.WatchJobsResponse{}); err != nil {
		return err
	}
	if err := svc.sendStates(ctx, c, req.Ids, out); err != nil {
		return err
	}
	return s.follow(ctx, w)
}

// sendStates sends the current state of the given jobs. It fails if a job does not exist or the
// caller may not access it.
func (svc *jobService) sendStates(ctx context.Context, c *caller, ids []string, out *jobStream) error {
	for len(ids) > 0 {
		part := ids[:min(len(ids), maxFlush)]
		ids = ids[len(part):]
		res := &operatorv1.WatchJobsResponse{Updates: make([]*operatorv1.JobUpdate, 0, len(part))}
		for _, id := range part {
			u, err := svc.entities.jobState(ctx, c, id)
			if err != nil {
				return err
			}
			res.Updates = append(res.Updates, c.redactUpdate(u))
		}
		if err := out.Send(res); err != nil {
			return err
		}
	}
	return nil
}

// redactUpdate removes the output from an update if the caller may not see content.
func (c *caller) redactUpdate(u *operatorv1.JobUpdate) *operatorv1.JobUpdate {
	if u.Verdict == nil || c.SeesContent() {
		return u
	}
	return &operatorv1.JobUpdate{Id: u.Id, State: u.State, Verdict: withoutOutput(u.Verdict)}
}

// jobSender sends the updates of one WatchJobs call.
type jobSender struct {
	svc    *jobService
	caller *caller
	all    bool // the watch covers all jobs, so a client's updates must be filtered by tenant
	out    *jobStream

	position uint64 // last log position read; set only by watchLog
}

func (s *jobSender) follow(ctx context.Context, w *jobWatch) error {
	var spare []*operatorv1.JobUpdate
	var last time.Time
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-w.ch:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if wait := minFlushInterval - time.Since(last); wait > 0 {
			pause.Reset(wait)
			select {
			case <-pause.C:
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		updates, err := w.drain(spare)
		if err != nil {
			return err
		}
		if err := s.send(ctx, updates); err != nil {
			return err
		}
		last = time.Now()
		clear(updates)
		spare = updates
	}
}

func (s *jobSender) send(ctx context.Context, updates []*operatorv1.JobUpdate) error {
	for len(updates) > 0 {
		part := updates[:min(len(updates), maxFlush)]
		updates = updates[len(part):]
		if s.caller.Is(access.Client | access.Viewer) {
			var err error
			if part, err = s.filter(ctx, part); err != nil {
				return err
			}
		}
		if len(part) == 0 {
			continue
		}
		if err := s.out.Send(&operatorv1.WatchJobsResponse{Updates: part, Position: s.position}); err != nil {
			return err
		}
	}
	return nil
}

// filter returns the updates that the caller may see, in redacted form.
func (s *jobSender) filter(ctx context.Context, updates []*operatorv1.JobUpdate) ([]*operatorv1.JobUpdate, error) {
	kept := make([]*operatorv1.JobUpdate, 0, len(updates))
	for _, u := range updates {
		if s.all && s.caller.Is(access.Client) {
			own, err := s.svc.ownsJob(ctx, s.caller, u.Id)
			if err != nil {
				return nil, err
			}
			if !own {
				continue
			}
		}
		kept = append(kept, s.caller.redactUpdate(u))
	}
	return kept, nil
}
