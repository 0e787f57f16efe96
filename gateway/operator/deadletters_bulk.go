package operator

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Limits of bulk operations on dead letters.
const (
	MaxLetters        = 10_000 // dead letters per call
	defaultBulkLimit  = 1000   // used for a filter without a limit
	bulkConcurrency   = 64     // commands in flight; far below the capacity of an entity's mailbox
	busyTimeout       = 5 * time.Second
	busyRetryInterval = 20 * time.Millisecond
)

// bulkAction is the action that a bulk operation applies to each dead letter.
type bulkAction struct {
	check   func(ctx context.Context, v *jobView) error // returns an error if the action is not possible for this job
	command func(v *jobView) *eventv1.Command
	// admission applies the quotas. Its zero value, for an action that opens no job, admits everything.
	admission *tenants.Admission
}

// RequeueDeadLetters opens a new round for each selected dead letter. A pipeline's chunk is
// requeued only if its stage has not ended. That resumes the pipeline if it has failed.
func (svc *deadLetterService) RequeueDeadLetters(
	ctx context.Context, req *operatorv1.RequeueDeadLettersRequest,
) (*operatorv1.RequeueDeadLettersResponse, error) {
	by := callerOf(ctx).name
	pipelines := pipelineCache{entities: svc.entities, hub: svc.hub}
	which := bulkSelection{ids: req.GetIds(), filter: req.GetFilter(), limit: req.Limit, token: req.PageToken}
	outcomes, next, err := svc.applyBulk(ctx, which, req.Reason, req.DryRun, bulkAction{
		admission: svc.quotas.Begin(),
		check: func(ctx context.Context, v *jobView) error {
			if err := actors.Deleted(v.job.Deleted); err != nil {
				return err
			}
			if v.job.Round >= job.MaxRounds {
				return job.ErrTooManyRounds
			}
			return pipelines.checkChunkOpen(ctx, v, v.job.Id)
		},
		command: func(v *jobView) *eventv1.Command {
			return &eventv1.Command{Kind: &eventv1.Command_RequeueJob{
				RequeueJob: &eventv1.RequeueJob{By: by, Reason: req.Reason, Round: v.job.Round},
			}}
		},
	})
	if err != nil {
		return nil, err
	}
	if !req.DryRun {
		pipelines.awaitResumptions(ctx)
	}
	return &operatorv1.RequeueDeadLettersResponse{
		Outcomes:      outcomes,
		Matched:       uint32(len(outcomes)),
		NextPageToken: next,
	}, nil
}

// DiscardDeadLetters permanently discards each selected dead letter.
func (svc *deadLetterService) DiscardDeadLetters(
	ctx context.Context, req *operatorv1.DiscardDeadLettersRequest,
) (*operatorv1.DiscardDeadLettersResponse, error) {
	by := callerOf(ctx).name
	which := bulkSelection{ids: req.GetIds(), filter: req.GetFilter(), limit: req.Limit, token: req.PageToken}
	outcomes, next, err := svc.applyBulk(ctx, which, req.Reason, req.DryRun, bulkAction{
		admission: new(tenants.Admission),
		check:     func(context.Context, *jobView) error { return nil },
		command: func(v *jobView) *eventv1.Command {
			return &eventv1.Command{Kind: &eventv1.Command_DiscardJob{
				DiscardJob: &eventv1.DiscardJob{By: by, Reason: req.Reason, Round: v.job.Round},
			}}
		},
	})
	if err != nil {
		return nil, err
	}
	return &operatorv1.DiscardDeadLettersResponse{
		Outcomes:      outcomes,
		Matched:       uint32(len(outcomes)),
		NextPageToken: next,
	}, nil
}

// bulkSelection selects the dead letters of a bulk request, either by id or by filter.
type bulkSelection struct {
	ids    *operatorv1.DeadLetterIds
	filter *operatorv1.DeadLetterFilter
	limit  uint32
	token  string
}

// resolve returns the selected ids, in the order of the request or of the list, and the token for
// the next page.
func (w *bulkSelection) resolve(ctx context.Context, catalogue Catalogue) (ids []string, next string, err error) {
	switch {
	case w.ids != nil:
		ids, err = w.explicitIDs()
		return ids, "", err
	case w.filter == nil:
		return nil, "", invalidField("which", "set either ids or filter; an empty filter selects all dead letters")
	case w.limit > MaxLetters:
		return nil, "", invalidField("limit", "must be at most 10,000")
	}
	f, err := callerOf(ctx).parseDeadLetterFilter(w.filter)
	if err != nil {
		return nil, "", err
	}
	cursor, page, err := f.openPage(maxPage, w.token)
	if err != nil {
		return nil, "", err
	}
	limit := int(w.limit)
	orDefault(&limit, defaultBulkLimit)
	for {
		page.Limit = min(maxPage, limit-len(ids))
		rows, next, err := catalogue.DeadLetters(ctx, f.query(page))
		if err != nil {
			return nil, "", err
		}
		for _, d := range rows {
			ids = append(ids, d.Id)
		}
		if next == "" || len(ids) >= limit {
			return ids, cursor.token(next), nil
		}
		page.After = next
	}
}

func (w *bulkSelection) explicitIDs() ([]string, error) {
	ids := w.ids.Ids
	switch {
	case len(ids) == 0 || len(ids) > MaxLetters:
		return nil, invalidField("ids", "must have 1 to 10,000 entries")
	case w.limit != 0 || w.token != "":
		return nil, invalidField("limit", "limit and page_token are allowed only with a filter")
	}
	seen := make(map[string]bool, len(ids))
	for _, id := range ids {
		if seen[id] {
			return nil, invalidField("ids", "contains an id more than once")
		}
		seen[id] = true
	}
	return ids, nil
}

// applyBulk applies an action to the selected dead letters with bounded concurrency. Each dead
// letter succeeds or fails on its own. The call as a whole fails only if the request is invalid,
// cannot be resolved or is cancelled.
func (svc *deadLetterService) applyBulk(
	ctx context.Context, which bulkSelection, reason string, dry bool, act bulkAction,
) ([]*operatorv1.DeadLetterOutcome, string, error) {
	if err := checkReason(reason, !dry); err != nil {
		return nil, "", err
	}
	ids, next, err := which.resolve(ctx, svc.catalogue)
	if err != nil {
		return nil, "", err
	}
	outcomes := make([]*operatorv1.DeadLetterOutcome, len(ids))
	var group errgroup.Group
	group.SetLimit(bulkConcurrency)
	for i, id := range ids {
		group.Go(func() error {
			if ctx.Err() == nil {
				outcomes[i] = svc.applyToDeadLetter(ctx, id, dry, act)
			}
			return context.Cause(ctx)
		})
	}
	if err := group.Wait(); err != nil {
		return nil, "", err // Completed actions stand; repeating the request handles the rest.
	}
	return outcomes, next, nil
}

func (svc *deadLetterService) applyToDeadLetter(
	ctx context.Context, id string, dry bool, act bulkAction,
) *operatorv1.DeadLetterOutcome {
	out := &operatorv1.DeadLetterOutcome{Id: id}
	v, err := svc.entities.readJob(ctx, callerOf(ctx), id)
	switch {
	case err != nil:
	case v.job.Spec.Segment != nil:
		err = refuseSegment(v.job.Spec, "requeue or discard")
	case !v.isDeadLetter() && !v.isDeletedDeadLetter():
		err = v.notDeadLetterError()
	default:
		out.DeadLetter = v.deadLetter()
		if err = act.check(ctx, v); err != nil {
			break
		}
		var release func()
		release, err = act.admission.Admit(ctx, tenants.Demand{Tenant: v.job.Spec.Tenant, Work: true, Job: id})
		defer release()
		if err == nil && !dry {
			_, err = svc.doWithRetry(ctx, actors.JobAddress(id), act.command(v))
		}
	}
	if err != nil {
		code, reason, detail := Refusal(svc.entities.explainDropped(ctx, err))
		out.Code = uint32(code)
		out.Reason = reason
		out.Detail = detail
	}
	return out
}

// doWithRetry sends a command, and retries for up to busyTimeout while the entity's mailbox is
// full.
func (svc *deadLetterService) doWithRetry(ctx context.Context, to actors.Address, cmd *eventv1.Command) (any, error) {
	for end := time.Now().Add(busyTimeout); ; {
		reply, err := svc.orchestrator.Do(ctx, to, cmd)
		if !errors.Is(err, host.ErrBusy) || time.Now().After(end) {
			return reply, err
		}
		if ctxtime.Sleep(ctx, busyRetryInterval) != nil {
			return nil, context.Cause(ctx)
		}
	}
}

// Refusal returns the Connect code, the typed reason and the message that a client would receive
// for an error. The text of an internal error is logged and not returned.
func Refusal(err error) (code connect.Code, reason, detail string) {
	_, reason = classify(err)
	err = toConnect(err)
	if e, ok := errors.AsType[*connect.Error](err); ok {
		return e.Code(), reason, e.Message()
	}
	return connect.CodeOf(err), reason, err.Error()
}
