package deleter

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/cluster"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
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
			err = errors.Join(d.retryPostponed(ctx), d.enforceRetention(ctx, &retention), d.cleanUp(ctx))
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
	if d.attempt.number != number {
		d.attempt = attempt{number: number, skipped: map[actors.Address]bool{}, failing: map[actors.Address]time.Time{}}
	}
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
	case s.Request.Retries != 0 && !d.attempt.hasInherited:
		return d.inherit(ctx, s.Request)
	case len(d.attempt.inherited) > 0:
		return d.announceInherited(ctx, number, s)
	case d.attempt.erasing:
		if announced, err := d.announceUnheld(ctx, number, s); announced || err != nil {
			return err
		}
		if len(d.attempt.skipped) == 0 { // After the last round, there is rarely anything left to release.
			return d.finishIfDone(ctx, number, s)
		}
		return nil
	}
	if worked, err := d.releaseNext(ctx, number, s); worked || err != nil {
		return err
	}
	if announced, err := d.announceUnheld(ctx, number, s); announced || err != nil {
		return err
	}
	if len(d.attempt.skipped) > 0 {
		return d.postpone(ctx, s, errSkipped)
	}
	return d.finishIfDone(ctx, number, s)
}

// finishIfDone ends the deletion if one view of the index shows nothing to release or to erase. Otherwise the next
// step finds the remaining work.
func (d *Deleter) finishIfDone(ctx context.Context, number uint64, s *deletion.State) error {
	failure := d.purge(ctx, s) // It can take minutes, so it precedes the view.
	if !d.movesOn(ctx, s, failure) {
		return failure
	}
	if failure != nil {
		return d.postpone(ctx, s, errUnpurged)
	}
	totals, err := d.cfg.Holdings.Outcome(ctx, s.Request, d.attempt.totals)
	if totals == nil || err != nil {
		return err
	}
	return d.command(ctx, number, &eventv1.Command{
		Kind: &eventv1.Command_FinishDeletion{FinishDeletion: &eventv1.FinishDeletion{Node: d.cfg.Node, Totals: totals}},
	})
}

// announceUnheld begins a round with the next blobs, and reports whether there were any. The deletion must have made
// all its releases. It looks for further ones only after the last round, because each look scans the released blobs
// that are still held or, for a tenant, the whole index. A blob that is used again meanwhile is spared by its round.
func (d *Deleter) announceUnheld(ctx context.Context, number uint64, s *deletion.State) (announced bool, err error) {
	a := &d.attempt
	sums, next, err := d.cfg.Holdings.Unheld(ctx, holdings.AllUnheld, a.eraseAt, deletion.MaxRound)
	if err == nil && len(sums) > 0 {
		err = d.announce(ctx, number, s.Round+1, 0, sums)
	}
	if err != nil {
		return false, err
	}
	a.erasing = len(sums) > 0
	a.eraseAt = next
	return a.erasing, nil
}

// checkTakeover returns errWaiting unless this member may replace the given one, which may be none.
// A member that is alive keeps its deletion when shards move, because it may be removing bytes.
func (d *Deleter) checkTakeover(ctx context.Context, previous string) error {
	if d.cfg.Clustered && d.leads() {
		// The index may be far behind. A member that becomes the leader meanwhile must not have to wait for it.
		if err := d.cfg.Holdings.CatchUp(ctx); err != nil {
			return err
		}
	}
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
	if d.attempt.erased.GetRound() != s.Round {
		fenced, err := d.withFence(ctx, number, s)
		if err != nil {
			return err
		}
		failure := d.eraseRound(fenced, s)
		if !d.movesOn(ctx, s, failure) {
			return failure
		}
		d.attempt.erased = &eventv1.CompleteErasure{Node: d.cfg.Node, Round: s.Round, Incomplete: failure != nil}
	}
	err := d.command(ctx, number, &eventv1.Command{
		Kind: &eventv1.Command_CompleteErasure{CompleteErasure: d.attempt.erased},
	})
	if errors.Is(err, host.ErrUpgrading) { // The round has to succeed, as long as some members know no other outcome.
		d.attempt.erased = nil
	}
	return err
}

// withFence returns the context for the erasure of a round. The deletion's next fact is the round's completion or a
// takeover, and either must end the removal of bytes.
func (d *Deleter) withFence(ctx context.Context, number uint64, s *deletion.State) (context.Context, error) {
	g := d.gate
	if _, embedded := g.log.(events.Ahead); embedded && !d.cfg.Clustered { // No other process can take over.
		return ctx, nil
	}
	g.mu.RLock()
	defer g.mu.RUnlock()
	if now := &g.current; g.number != number || now.Phase != s.Phase || now.Round != s.Round || now.Node != s.Node {
		return nil, deletion.ErrStale
	}
	return logread.WithFence(ctx, logread.Fence{Log: g.log, Stream: deletion.Address(number).Stream(), Rev: g.rev - 1}), nil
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
	if d.gate.leased { // A replaced process may still append, and acknowledge that without a check until its lease ends.
		if err := ctxtime.Sleep(ctx, leaseWait); err != nil {
			return err
		}
	}
	spared, bytes, err := d.cfg.Holdings.Spared(ctx, s.Sums)
	if err != nil {
		return err
	}
	if err := d.countBeforeManifests(ctx, s); err != nil {
		return err
	}
	c := &eventv1.DecideErasure{Node: d.cfg.Node, Round: s.Round, Spared: spared, ErasedBytes: bytes, Totals: d.attempt.totals}
	return d.command(ctx, number, &eventv1.Command{Kind: &eventv1.Command_DecideErasure{DecideErasure: c}})
}

// countBeforeManifests sets the attempt's totals if the round erases a manifest, and clears them otherwise. An index that
// reads the pipeline afterwards, at another member or after a crash, does not learn of the chunks that had no job.
func (d *Deleter) countBeforeManifests(ctx context.Context, s *deletion.State) error {
	d.attempt.totals = nil
	erases, err := d.cfg.Holdings.ErasesManifest(ctx, s.Sums)
	if !erases || err != nil {
		return err
	}
	totals, err := d.cfg.Holdings.Totals(ctx, s.Request)
	if err != nil {
		return err
	}
	totals.ErasedBlobs = 0
	totals.ErasedBytes = 0
	d.attempt.totals = totals
	return nil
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
