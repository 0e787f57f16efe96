package deleter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// releasesPerPage is the number of jobs, pipelines and claims that a deletion holds in memory.
	releasesPerPage = 1 << 14
	// parallelCommands is the number of commands to jobs and claims that a deletion has in flight.
	parallelCommands = 128
	// bytesPerCommand is a generous estimate of the disk space for the events and index rows of one such command.
	bytesPerCommand = 4 << 10
	// minCommands is the number of commands that a user's deletion may send however full the disk is, so that the
	// deletion of a few large jobs can always free it.
	minCommands = 256
)

// fittingCommands returns the number of releases whose events fit on the disk.
func (d *Deleter) fittingCommands() int {
	if d.cfg.SpaceForEvents == nil {
		return math.MaxInt32
	}
	return int(min(d.cfg.SpaceForEvents()/bytesPerCommand, math.MaxInt32))
}

// budget returns the number of releases that the next step may make. Each step can need a scan, so a tiny
// budget counts as none.
func (d *Deleter) budget(s *deletion.State) int {
	switch n := d.fittingCommands(); {
	case n >= minCommands:
		return n
	case s.Request.Retries != 0 || requesterOf(s.Request) != byUser:
		return 0
	}
	return max(minCommands-d.attempt.commands, 0)
}

// uploadTurns decides which pages begin with the uploads while space is scarce. The uploads may hold most of the bytes,
// so they get every second page. A turn that finds none can have scanned the whole index, so it doubles the interval.
type uploadTurns struct {
	at       holdings.Cursor // where the next turn begins
	interval int             // the number of other pages between two turns
	waited   int
}

func (u *uploadTurns) due() bool { return u.waited >= max(u.interval, 1) }

// taken records the page of a turn, and the cursor after it.
func (u *uploadTurns) taken(page []holdings.Release, next holdings.Cursor) {
	u.at = next
	u.waited = 0
	if slices.ContainsFunc(page, func(r holdings.Release) bool { return r.At.Room == actors.ContentType }) {
		u.interval = 1
	} else {
		u.interval = 2 * max(u.interval, 1)
	}
}

// releaseNext makes the next page of releases, or makes space for it. It reports whether any were left.
//
// Erasing only after the last release copies the fewest files. But the events must not fill the disk meanwhile, so
// the unheld blobs are erased whenever the releases since the last erasure exceed the remaining budget.
func (d *Deleter) releaseNext(ctx context.Context, number uint64, s *deletion.State) (worked bool, err error) {
	a := &d.attempt
	budget := d.budget(s)
	limit := min(max(budget/2, 1), releasesPerPage) // The other half is for the uploads.
	uploadsFirst := limit < releasesPerPage && a.uploads.due()
	from := a.releaseAt
	if uploadsFirst {
		from = max(a.uploads.at, holdings.AfterWork)
	}
	page, next, err := d.cfg.Holdings.Releases(ctx, s.Request, a.skipped, from, limit)
	if len(page) == 0 || err != nil {
		return false, err
	}
	if a.sinceErasure+len(page) > budget {
		sums, _, err := d.cfg.Holdings.Unheld(ctx, holdings.EarlyUnheld, "", deletion.MaxRound)
		switch {
		case err != nil:
			return true, err
		case len(sums) > 0:
			return true, d.announce(ctx, number, s.Round+1, 0, sums)
		case budget == 0:
			return true, d.postpone(ctx, s, errNoSpace)
		}
		a.sinceErasure = 0
	}
	if err := d.releaseAll(ctx, s, page); err != nil {
		return true, err
	}
	if uploadsFirst {
		a.uploads.taken(page, next)
	} else {
		a.releaseAt = next
		a.uploads.waited++
	}
	return true, nil
}

// releaseAll makes the releases concurrently. One that fails does not stop the others, and is skipped in the end.
func (d *Deleter) releaseAll(ctx context.Context, s *deletion.State, all []holdings.Release) error {
	d.attempt.totals = nil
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
	return d.noteOutcomes(s, all, failures)
}

// noteOutcomes counts the releases that have succeeded, and skips those that have failed for long enough. It returns
// one of the other failures.
func (d *Deleter) noteOutcomes(s *deletion.State, all []holdings.Release, failures []error) (repeat error) {
	a := &d.attempt
	failing := map[actors.Address]time.Time{}
	var skipped error
	for i, err := range failures {
		if err == nil {
			a.commands++
			a.sinceErasure++
			continue
		}
		at := all[i].At
		skip := a.noteFailure(at)
		if skip {
			a.skipped[at] = true
			skipped = cmp.Or(skipped, err)
		} else {
			failing[at] = a.failing[at]
			repeat = cmp.Or(repeat, err)
		}
	}
	a.failing = failing
	if skipped != nil {
		d.logSkipped(s, skipped)
	}
	return repeat
}

func (d *Deleter) release(ctx context.Context, s *deletion.State, r holdings.Release) error {
	if r.At.Room != actors.ContentType {
		return d.deleteWork(ctx, s, r)
	}
	_, err := d.cfg.Host.Do(ctx, r.At, &eventv1.Command{
		Kind: &eventv1.Command_ReleaseClaim{ReleaseClaim: &eventv1.ReleaseClaim{Owner: r.Owner, Deletion: s.ID}},
	})
	return err
}

// deleteWork makes a job or a pipeline give up its content. That fails if it has been opened again, which the
// next page considers, or if a job must first deliver a correction.
func (d *Deleter) deleteWork(ctx context.Context, s *deletion.State, r holdings.Release) error {
	at := r.At
	if r.Open {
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
		Kind: &eventv1.Command_DeleteContent{DeleteContent: &eventv1.DeleteContent{Deleted: s.Mark(), SubmittedUs: r.SubmittedUs}},
	})
	if err != nil {
		return fmt.Errorf("delete %s: %w", at.Stream(), err)
	}
	return nil
}
