package orchestrator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/projections/transparency"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
)

// This file keeps the horizon behind every member of a cluster. A projection that is being rebuilt starts again when a
// drop overtakes it, so it would never finish if the drops went on. A process that is not a member holds nothing back,
// and rebuilds its projections when it returns.

// ownProgress returns how far this process has read and signed the log. A backup may be reading it through this member.
func (o *Orchestrator) ownProgress() (*clusterv1.QueryAnswer, error) {
	v := &o.views
	position := max(o.backups.reads.Needed(), 1) - 1
	for _, s := range v.runner.Status() {
		if !s.Resting { // Its position may be as old as the process.
			position = min(position, s.Position)
		}
	}
	if at, reading := v.holdings.Reading(); reading { // A question advances the index without its projection.
		position = min(position, at)
	}
	published, err := v.publishedSize()
	return &clusterv1.QueryAnswer{Position: uint64(position), PublishedSize: published}, err
}

// publishedSize returns the size of the latest checkpoint, or nil on a lean member.
func (v *views) publishedSize() (*uint64, error) {
	if v.tree == nil {
		return nil, nil
	}
	if err := v.tree.Err(); err != nil {
		return nil, fmt.Errorf("the Merkle tree is not signing: %w", err)
	}
	return new(v.tree.PublishedSize()), nil
}

// signed returns the sizes of some of this process's checkpoints.
func (v *views) signed(ctx context.Context, q *clusterv1.SignedQuery) (a *clusterv1.QueryAnswer, err error) {
	a = new(clusterv1.QueryAnswer)
	a.PublishedSize, err = v.publishedSize() // The list that is read afterwards is complete up to this size.
	if a.PublishedSize != nil {
		a.Signed, err = v.tree.SignedSizes(ctx, q.First, q.Last)
	}
	return a, err
}

// askAll returns the merged answers of this process and the other members to a query for their progress or their
// checkpoints. It fails if one of them does not answer, which lasts only until the others have removed it. The result
// then has the other answers, or is nil.
func (o *Orchestrator) askAll(ctx context.Context, q *clusterv1.Query) (*clusterv1.QueryAnswer, error) {
	common, err := o.answer(ctx, q)
	if err != nil || o.cluster == nil {
		return common, err
	}
	state, me := o.member.List()
	if state.Rules() < horizon.Rules {
		return nil, errEarlierRelease
	}
	var failures error
	for _, m := range state.Members {
		if m.Node == me.Node || m.Seat.GetLean() && q.GetSigned() != nil {
			continue
		}
		other, err := o.host.QueryAt(ctx, m.Seat.GetPeerId(), q)
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("member %s: %w", m.Node, err))
			continue
		}
		mergeProgress(common, other)
	}
	return common, failures
}

var errEarlierRelease = errors.New("the cluster has members of an earlier release")

// mergeProgress adds the answer of another member to a common one.
func mergeProgress(common, other *clusterv1.QueryAnswer) {
	common.Position = min(common.Position, other.Position)
	if common.PublishedSize == nil || other.PublishedSize != nil && *other.PublishedSize < *common.PublishedSize {
		common.PublishedSize = other.PublishedSize
	}
	common.Signed = transparency.MergeSizes(append(common.Signed, other.Signed...))
}

// commonProgress returns how far all members have read and signed the log.
func (o *Orchestrator) commonProgress(ctx context.Context) (*clusterv1.QueryAnswer, error) {
	return o.askAll(ctx, &clusterv1.Query{Kind: &clusterv1.Query_Progress{Progress: new(clusterv1.ProgressQuery)}})
}

func signedQuery(first, last uint64) *clusterv1.Query {
	return &clusterv1.Query{Kind: &clusterv1.Query_Signed{Signed: &clusterv1.SignedQuery{First: first, Last: last}}}
}

// signedSizes implements horizon.Policy.Signed. Each full member signs checkpoints of its own.
func (o *Orchestrator) signedSizes(ctx context.Context, first, last uint64) ([]uint64, error) {
	common, err := o.askAll(ctx, signedQuery(first, last))
	return common.GetSigned(), err
}

// signedForBackup implements backup.Reader.Signed. It leaves out the sizes below which a member may still sign.
func (o *Orchestrator) signedForBackup(ctx context.Context, first uint64) []uint64 {
	common, err := o.askAll(ctx, signedQuery(first, math.MaxUint64))
	if err != nil { // The log is still worth a backup, and the next one asks again.
		o.cfg.Logger.Debug("cannot list the checkpoints for a backup", "error", err)
		return nil
	}
	return slices.DeleteFunc(common.Signed, func(size uint64) bool { return size > common.GetPublishedSize() })
}

// copySizesEvery is the interval at which a full member copies the sizes of the others' checkpoints. A member that
// stops is the only one to know those of its last interval.
const copySizesEvery = 2 * time.Second

// copySizes keeps the sizes of all members' checkpoints in this member's tree, until ctx is done. A drop then keeps
// them comparable even if their signer is absent.
func (o *Orchestrator) copySizes(ctx context.Context) {
	tree := o.views.tree
	if tree == nil || o.cluster == nil {
		return
	}
	first, _ := tree.AddClusterSizes(nil) // After an error, everything is copied again.
	for ctxtime.Sleep(ctx, copySizesEvery) == nil {
		common, asking := o.askAll(ctx, signedQuery(first, math.MaxUint64))
		_, adding := tree.AddClusterSizes(common.GetSigned())
		if err := errors.Join(asking, adding); err != nil {
			o.cfg.Logger.Debug("cannot copy the sizes of all members' checkpoints", "error", err)
			continue
		}
		// The slowest member signs next above its latest size. One that is building its tree has none yet.
		if n := len(common.Signed); n > 0 {
			first = min(common.Signed[n-1], cmp.Or(common.GetPublishedSize(), math.MaxUint64))
		}
	}
}

// reviewStandings implements host.Cluster.Missed.
func (o *Orchestrator) reviewStandings() {
	if o.cluster.joining.Load() { // No worker connects before that, and the gateway may not exist yet.
		o.gateway.ReviewStandings()
	}
}
