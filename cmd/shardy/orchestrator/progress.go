package orchestrator

import (
	"context"
	"fmt"
	"math"
	"slices"

	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// This file keeps the horizon behind every member of a cluster. A projection that is being rebuilt starts again when a
// drop overtakes it, so it would never finish if the drops went on. A process that is not a member holds nothing back,
// and rebuilds its projections when it returns.

// progress returns how far this process has read and signed the log, and its checkpoints with sizes from first to last.
func (v *views) progress(ctx context.Context, first, last uint64) (_ *clusterv1.ProgressFound, err error) {
	found := &clusterv1.ProgressFound{Position: math.MaxUint64}
	for _, s := range v.runner.Status() {
		if !s.Resting { // Its position may be as old as the process.
			found.Position = min(found.Position, uint64(s.Position))
		}
	}
	if v.tree == nil {
		return found, nil
	}
	if err := v.tree.Err(); err != nil {
		return nil, fmt.Errorf("the Merkle tree is not signing: %w", err)
	}
	found.PublishedSize = new(v.tree.PublishedSize())
	if last > 0 {
		found.Signed, err = v.tree.SignedSizes(ctx, first, last)
	}
	return found, err
}

// answerProgress implements host.Cluster.Progress. A backup may be reading the log through this member.
func (o *Orchestrator) answerProgress(ctx context.Context, first, last uint64) (*clusterv1.ProgressFound, error) {
	found, err := o.views.progress(ctx, first, last)
	if err == nil {
		found.Position = min(found.Position, uint64(max(o.backups.reads.Needed(), 1)-1))
	}
	return found, err
}

// commonProgress is like views.progress, for all members together. It fails if one of them does not answer, which
// lasts only until the others have removed it.
func (o *Orchestrator) commonProgress(ctx context.Context, first, last uint64) (*clusterv1.ProgressFound, error) {
	common, err := o.views.progress(ctx, first, last)
	if err != nil || o.cluster == nil {
		return common, err
	}
	state, me := o.member.List()
	for _, m := range state.Members {
		if m.Node == me.Node {
			continue
		}
		other, err := o.host.ProgressAt(ctx, m.Seat.GetPeerId(), first, last)
		if err != nil {
			return nil, fmt.Errorf("member %s: %w", m.Node, err)
		}
		mergeProgress(common, other)
	}
	return common, nil
}

// mergeProgress adds the progress of another member to that of one with a tree.
func mergeProgress(common, other *clusterv1.ProgressFound) {
	common.Position = min(common.Position, other.Position)
	if other.PublishedSize != nil {
		common.PublishedSize = new(min(common.GetPublishedSize(), other.GetPublishedSize()))
	}
	common.Signed = append(common.Signed, other.Signed...)
	slices.Sort(common.Signed)
	common.Signed = slices.Compact(common.Signed)
}

// signedSizes implements horizon.Policy.Signed. Each full member signs checkpoints of its own.
func (o *Orchestrator) signedSizes(ctx context.Context, first, last uint64) ([]uint64, error) {
	common, err := o.commonProgress(ctx, first, last)
	return common.GetSigned(), err
}

// reviewStandings implements host.Cluster.Missed.
func (o *Orchestrator) reviewStandings() {
	if o.cluster.joining.Load() { // No worker connects before that, and the gateway may not exist yet.
		o.gateway.ReviewStandings()
	}
}
