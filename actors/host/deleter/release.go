package deleter

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"math"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// parallelCommands is the number of commands to jobs and claims that a deletion has in flight.
	parallelCommands = 128
	// bytesPerCommand is a generous estimate of the disk space for the events and index rows of one such command.
	bytesPerCommand = 4 << 10
	// minCommands is the number of commands that a user's deletion may send however full the disk is, so that the
	// deletion of a few large jobs can always free it.
	minCommands = 256
)

// A release makes a job, a pipeline or an upload give up its content.
type release struct {
	at     actors.Address
	cancel bool   // whether the job or the pipeline is open
	owner  string // of the upload
}

// fittingCommands returns the number of releases whose events fit on the disk.
func (d *Deleter) fittingCommands() int {
	if d.cfg.SpaceForEvents == nil {
		return math.MaxInt32
	}
	return int(min(d.cfg.SpaceForEvents()/bytesPerCommand, math.MaxInt32))
}

// budget returns the number of releases that the next step may make. Each step needs a plan, so there are no tiny ones.
func (d *Deleter) budget(s *deletion.State) int {
	switch n := d.fittingCommands(); {
	case n >= minCommands:
		return n
	case s.Request.Retries != 0 || requesterOf(s.Request) != byUser:
		return 0
	}
	return max(minCommands-d.attempt.commands, 0)
}

// nextReleases returns the releases of a plan's next step. Each part of a plan assumes that the earlier parts succeed,
// so a step has only the first one. If the jobs exceed the budget, the claims get half of it nevertheless, because they
// may hold most of the bytes. A job that then refuses still holds its content.
func nextReleases(plan holdings.Plan, budget int) (next []release) {
	for _, w := range plan.Pipelines[:min(len(plan.Pipelines), budget)] {
		next = append(next, release{at: actors.PipelineAddress(w.ID), cancel: w.Open})
	}
	forClaims := 0
	switch {
	case len(next) > 0:
		return next
	case len(plan.Jobs) == 0:
		forClaims = budget
	case len(plan.Jobs) > budget:
		forClaims = budget / 2
	}
	for _, c := range plan.Claims[:min(len(plan.Claims), forClaims)] {
		at := actors.Address{Room: actors.ContentType, ID: hex.EncodeToString(c.Sum[:])}
		next = append(next, release{at: at, owner: c.Owner})
	}
	for _, w := range plan.Jobs[:min(len(plan.Jobs), budget-len(next))] {
		next = append(next, release{at: actors.JobAddress(w.ID), cancel: w.Open})
	}
	return next
}

// releaseAll makes the releases concurrently. One that fails does not stop the others, and is skipped in the end.
func (d *Deleter) releaseAll(ctx context.Context, s *deletion.State, all []release) error {
	failures := make([]error, len(all))
	group, sending := errgroup.WithContext(ctx)
	for first := range min(len(all), parallelCommands) {
		group.Go(func() error {
			for i := first; i < len(all); i += parallelCommands {
				failures[i] = d.release(sending, s, all[i])
				if stopsAllDeletions(sending, failures[i]) {
					return cmp.Or(failures[i], context.Cause(sending))
				}
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	failure := cmp.Or(failures...)
	movesOn := d.movesOn(ctx, s, failure)
	for i, err := range failures {
		switch {
		case err == nil:
			d.attempt.commands++
		case movesOn:
			d.attempt.skipped[all[i].at] = true
		}
	}
	if movesOn {
		return nil
	}
	return failure
}

func (d *Deleter) release(ctx context.Context, s *deletion.State, r release) error {
	if r.at.Room != actors.ContentType {
		return d.deleteWork(ctx, s, r.at, r.cancel)
	}
	_, err := d.cfg.Host.Do(ctx, r.at, &eventv1.Command{
		Kind: &eventv1.Command_ReleaseClaim{ReleaseClaim: &eventv1.ReleaseClaim{Owner: r.owner, Deletion: s.ID}},
	})
	return err
}

// deleteWork makes a job or a pipeline give up its content. That fails if it has been opened again, which the
// next plan considers, or if a job must first deliver a correction.
func (d *Deleter) deleteWork(ctx context.Context, s *deletion.State, at actors.Address, cancel bool) error {
	if cancel {
		const reason = "its content is being deleted"
		cmd := &eventv1.Command{
			Kind: &eventv1.Command_CancelJob{CancelJob: &eventv1.CancelJob{By: s.Request.By, Reason: reason}},
		}
		if at.Room == actors.PipelineType {
			cmd.Kind = &eventv1.Command_CancelPipeline{CancelPipeline: &eventv1.CancelPipeline{By: s.Request.By, Reason: reason}}
		}
		_, err := d.cfg.Host.Do(ctx, at, cmd)
		if err != nil && !errors.Is(err, job.ErrDecided) && !errors.Is(err, job.ErrDeadLettered) &&
			!errors.Is(err, pipeline.ErrEnded) {
			return fmt.Errorf("cancel %s: %w", at.Stream(), err)
		}
	}
	_, err := d.cfg.Host.Do(ctx, at, &eventv1.Command{
		Kind: &eventv1.Command_DeleteContent{DeleteContent: &eventv1.DeleteContent{Deleted: s.Mark()}},
	})
	if err != nil {
		return fmt.Errorf("delete %s: %w", at.Stream(), err)
	}
	return nil
}
