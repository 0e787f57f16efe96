package auditcmd

import (
	"context"
	"crypto/ed25519"
	"errors"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections/audit"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// keyOfBackup returns the key from --key, or else the backup's own.
func (f *treeFlags) keyOfBackup(replica *backup.Replica) (ed25519.PublicKey, error) {
	switch {
	case f.tiles != "":
		return nil, core.Usagef("--backup cannot be combined with --tiles")
	case f.key != "":
		return parseServerKey(f.key)
	case replica.Key == nil:
		return nil, core.Usagef("the backup's keys are encrypted, so the orchestrator's public key is unknown: give --key")
	}
	return replica.Key, nil
}

// verifyBackup compares a backup's events with the checkpoints in opts, and with its own.
func verifyBackup(ctx context.Context, from treeFlags, opts transparency.VerifyOptions) (r transparency.Report, err error) {
	replica, err := from.log.OpenBackup(ctx, backup.ReplicaConfig{AllUses: true})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, replica.Close()) }()
	opts.KeepsDropped = true
	opts.Key, err = from.keyOfBackup(replica)
	if err != nil {
		return r, err
	}
	if len(replica.Checkpoint) > 0 {
		opts.Outside = append(opts.Outside, replica.Checkpoint)
	}
	if len(opts.Outside) == 0 {
		return r, core.Exitf(core.ExitNotFound, "nothing to compare with: the backup has no signed checkpoint; give --checkpoint")
	}
	r, err = transparency.Verify(ctx, replica, "", opts)
	return r, treeError(err)
}

// A backupProver is an [audit.Prover] that uses the checkpoint of a backup.
type backupProver struct {
	replica *backup.Replica
	key     ed25519.PublicKey
}

func (p backupProver) Prove(ctx context.Context, records []events.Record) (audit.Anchor, error) {
	signed := p.replica.Checkpoint
	if len(signed) == 0 {
		return audit.Anchor{}, core.Exitf(core.ExitNotFound, "the backup has no signed checkpoint; make another backup")
	}
	head, err := transparency.OpenCheckpoint(signed, p.key)
	if err != nil {
		return audit.Anchor{}, err
	}
	proofs, err := transparency.ProveWithoutTiles(ctx, p.replica, head, records)
	return audit.Anchor{Checkpoint: signed, Key: p.key, Proofs: proofs}, err
}

// proveInBackup is proveRecord for a backup.
func proveInBackup(ctx context.Context, from treeFlags, stream string, rev uint64) (e transparency.Evidence, key ed25519.PublicKey, err error) {
	replica, err := from.log.OpenBackup(ctx, backup.ReplicaConfig{})
	if err != nil {
		return e, nil, err
	}
	defer func() { err = errors.Join(err, replica.Close()) }()
	key, err = from.keyOfBackup(replica)
	if err != nil {
		return e, nil, err
	}
	r, found, err := logread.Optional(replica, stream).At(ctx, rev)
	if err != nil {
		return e, nil, err
	}
	if !found {
		return e, nil, core.Exitf(core.ExitNotFound, "the backup has no revision %d of the stream %q", rev, stream)
	}
	anchor, err := backupProver{replica: replica, key: key}.Prove(ctx, []events.Record{r})
	if err != nil {
		return e, nil, err
	}
	return transparency.Evidence{Leaf: transparency.AppendLeaf(nil, &r), Proof: anchor.Proofs[0], Checkpoint: anchor.Checkpoint}, key, nil
}
