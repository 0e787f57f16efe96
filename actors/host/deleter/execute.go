package deleter

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/events/x/logread"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// parallelCommands is the number of commands to jobs and claims that a deletion has in flight.
	parallelCommands = 128
	// reportEvery is the interval between warnings about a deletion that makes no progress.
	reportEvery = 30 * time.Second
)

// errWaiting is returned by a step that must wait for other members.
var errWaiting = errors.New("waiting for a member")

// Execute carries out deletions and enforces retention whenever that falls to this member, until
// ctx is done. It MUST have returned before the process leaves its cluster.
func (d *Deleter) Execute(ctx context.Context) {
	var retention retentionTimer
	for calm := time.Now(); ctx.Err() == nil; {
		number, s, changed := d.gate.snapshot()
		var err error
		if s.Phase == deletion.Absent {
			err = errors.Join(d.enforceRetention(ctx, &retention), d.cleanUp(ctx))
		} else if err = d.step(ctx, number, &s); err == nil {
			if err = d.gate.catchUp(ctx); err == nil {
				calm = time.Now()
				continue
			}
		}
		switch {
		case err == nil || s.Node != d.cfg.Node && errors.Is(err, errWaiting):
			calm = time.Now()
		case ctx.Err() == nil && time.Since(calm) > reportEvery:
			d.cfg.Logger.Warn("a deletion makes no progress", "deletion", s.ID, "error", err)
			calm = time.Now()
		}
		select {
		case <-changed:
		case <-time.After(retryEvery):
		case <-ctx.Done():
		}
	}
}

// step does the next part of a deletion.
func (d *Deleter) step(ctx context.Context, number uint64, s *deletion.State) error {
	node := d.cfg.Node
	switch {
	case s.Node != node:
		if err := d.checkTakeover(ctx, s.Node); err != nil {
			return err
		}
		return d.command(ctx, number, &eventv1.Command{
			Kind: &eventv1.Command_StartDeletion{StartDeletion: &eventv1.StartDeletion{Node: node, Previous: s.Node}},
		})
	case s.Phase == deletion.Announcing: // A crash has cut the list short. A later round takes the rest.
		return d.announce(ctx, number, s.Round, len(s.Sums), nil)
	case s.Phase == deletion.Announced:
		return d.decide(ctx, number, s)
	case s.Phase == deletion.Erasing:
		return d.erase(ctx, number, s)
	case d.unannounced.deletion == number && len(d.unannounced.sums) > 0:
		return d.announceNext(ctx, number, s, d.unannounced.sums)
	}
	// Each part of a plan assumes that the earlier parts succeed, so only the first one is carried out.
	switch plan, err := d.cfg.Holdings.Plan(ctx, s.Request); {
	case err != nil:
		return err
	case len(plan.Pipelines) > 0:
		return each(ctx, plan.Pipelines, func(w holdings.Work) error {
			return d.deleteWork(ctx, s, actors.PipelineAddress(w.ID), w.Open)
		})
	case len(plan.Jobs) > 0:
		return each(ctx, plan.Jobs, func(w holdings.Work) error {
			return d.deleteWork(ctx, s, actors.JobAddress(w.ID), w.Open)
		})
	case len(plan.Claims) > 0:
		return each(ctx, plan.Claims, func(c holdings.Claim) error { return d.release(ctx, s, c) })
	case len(plan.Erase) > 0:
		return d.announceNext(ctx, number, s, plan.Erase)
	default:
		return d.command(ctx, number, &eventv1.Command{
			Kind: &eventv1.Command_FinishDeletion{FinishDeletion: &eventv1.FinishDeletion{Node: node, Totals: plan.Totals}},
		})
	}
}

// announceNext begins a round with the first of the blobs. It keeps the others for the following rounds, because a
// new plan for each round would take quadratic time. A blob that is used again meanwhile is spared by its round.
func (d *Deleter) announceNext(ctx context.Context, number uint64, s *deletion.State, sums [][32]byte) error {
	n := min(len(sums), deletion.MaxRound)
	d.unannounced = backlog{}
	err := d.announce(ctx, number, s.Round+1, 0, sums[:n])
	if err == nil && n < len(sums) {
		d.unannounced = backlog{deletion: number, sums: sums[n:]}
	}
	return err
}

// checkTakeover returns errWaiting unless this member may replace the given one, which may be none.
// A member that is alive keeps its deletion when shards move, because it may be removing bytes.
func (d *Deleter) checkTakeover(ctx context.Context, previous string) error {
	if !d.leads() {
		return errWaiting
	}
	members, err := d.members(ctx)
	if slices.Contains(members, previous) && previous != d.cfg.Node {
		return errWaiting
	}
	return err
}

// erase removes the bytes of a round once. If the attempt to record that fails, it may still have
// succeeded, and others may then have stored the blobs again.
func (d *Deleter) erase(ctx context.Context, number uint64, s *deletion.State) error {
	if this := (round{deletion: number, number: s.Round}); d.erased != this {
		if err := d.gate.store.Erase(ctx, s.Sums); err != nil {
			return err
		}
		d.erased = this
	}
	return d.command(ctx, number, &eventv1.Command{Kind: &eventv1.Command_CompleteErasure{
		CompleteErasure: &eventv1.CompleteErasure{Node: d.cfg.Node, Round: s.Round},
	}})
}

// members returns the names of the members according to the log.
func (d *Deleter) members(ctx context.Context) ([]string, error) {
	names := []string{d.cfg.Node}
	if !d.cfg.Clustered {
		return names, nil
	}
	s, err := logread.Fold(ctx, logread.Required(d.gate.log, cluster.Address.Stream()), cluster.State{}, cluster.Evolve)
	if err != nil {
		return nil, fmt.Errorf("list the members: %w", err)
	}
	for _, m := range s.Members {
		names = append(names, m.Node)
	}
	return names, nil
}

// checkAcknowledged returns nil if every process that can append has acknowledged the round. A
// member that has left still appends until it has handed over its shards.
func (d *Deleter) checkAcknowledged(ctx context.Context, s *deletion.State) error {
	check := func(node string) error {
		if !slices.Contains(s.Acknowledged, node) {
			return fmt.Errorf("%w: %s has not acknowledged the erasure", errWaiting, node)
		}
		return nil
	}
	members, err := d.members(ctx)
	for _, node := range members {
		err = errors.Join(err, check(node))
	}
	for shard := 0; d.cfg.Clustered && shard < host.DefaultShards && err == nil; shard++ {
		var last logread.Entry
		last, err = d.stream(actors.Address{Room: actors.ShardType, ID: strconv.Itoa(shard)}).LastFact(ctx)
		if taken, ok := last.Fact.(*eventv1.ShardTaken); ok {
			err = check(taken.Node)
		}
	}
	return err
}

func (d *Deleter) decide(ctx context.Context, number uint64, s *deletion.State) error {
	if err := d.checkAcknowledged(ctx, s); err != nil {
		return err
	}
	spared, bytes, err := d.cfg.Holdings.Spared(ctx, s.Sums)
	if err != nil {
		return err
	}
	return d.command(ctx, number, &eventv1.Command{Kind: &eventv1.Command_DecideErasure{
		DecideErasure: &eventv1.DecideErasure{Node: d.cfg.Node, Round: s.Round, Spared: spared, ErasedBytes: bytes},
	}})
}

// announce completes the list of a round that has the given number of hashes so far.
func (d *Deleter) announce(ctx context.Context, number uint64, round uint32, listed int, sums [][32]byte) error {
	for {
		n := min(len(sums), deletion.MaxBatch)
		c := &eventv1.AnnounceErasure{Node: d.cfg.Node, Round: round, First: uint32(listed), Last: n == len(sums)}
		for i := range n {
			c.Sha256 = append(c.Sha256, sums[i][:])
		}
		if err := d.command(ctx, number, &eventv1.Command{
			Kind: &eventv1.Command_AnnounceErasure{AnnounceErasure: c},
		}); err != nil || n == len(sums) {
			return err
		}
		sums, listed = sums[n:], listed+n
	}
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

func (d *Deleter) release(ctx context.Context, s *deletion.State, c holdings.Claim) error {
	_, err := d.cfg.Host.Do(ctx, actors.Address{
		Room: actors.ContentType,
		ID:   hex.EncodeToString(c.Sum[:]),
	}, &eventv1.Command{
		Kind: &eventv1.Command_ReleaseClaim{ReleaseClaim: &eventv1.ReleaseClaim{Owner: c.Owner, Deletion: s.ID}},
	})
	return err
}

// each calls do concurrently for the items, until one call fails.
func each[T any](ctx context.Context, items []T, do func(T) error) error {
	group, ctx := errgroup.WithContext(ctx)
	for first := range min(len(items), parallelCommands) {
		group.Go(func() (err error) {
			for i := first; i < len(items) && err == nil; i += parallelCommands {
				if err = context.Cause(ctx); err == nil {
					err = do(items[i])
				}
			}
			return err
		})
	}
	return group.Wait()
}
