package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// loadChain stores a destination's chain in cfg.Dir, or continues to. Package chain checks every certificate and executes
// every block. It returns the height that it has reached, also with an error. It writes nothing if p has no objects.
func (a *archive) loadChain(ctx context.Context, p chainPart, cfg chain.Config) (height uint64, err error) {
	if len(p.Objects) == 0 {
		return 0, nil
	}
	genesis := p.objectsOf(genesisKind)
	if len(genesis) != 1 {
		return 0, damaged(chainDir, "the manifests list no genesis")
	}
	items, err := a.readItems(ctx, genesis[0])
	if err != nil {
		return 0, err
	}
	if len(items) != 1 || digest(items[0]) != p.Genesis {
		return 0, damaged(genesis[0].Name, "it is not the genesis that the manifest names")
	}
	cfg.Genesis = items[0]
	var snapshot *ledgerv1.SnapshotManifest
	for _, o := range p.objectsOf(snapshotKind) {
		items, err := a.readItems(ctx, o)
		if err != nil {
			return 0, err
		}
		// The orchestrator has verified or trusted this block, and may lack the changes of validators that lead to it.
		snapshot, cfg.Trusted, err = parseSnapshot(items)
		if err != nil {
			return 0, damaged(o.Name, err)
		}
	}
	c, err := chain.Open(cfg)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if c.Height() < cfg.Trusted.Height {
		if err := a.loadSnapshot(ctx, c, p, snapshot); err != nil {
			return c.Height(), err
		}
	}
	for _, o := range p.objectsOf(blocksKind) {
		blocks, err := readMessages[ledgerv1.CertifiedBlock](ctx, a, o)
		if err == nil {
			_, err = c.Accept(ctx, blocks)
		}
		if err != nil {
			return c.Height(), blame(o.Name, err)
		}
	}
	if s := c.Status(); s.Height != p.Height || fmt.Sprintf("%x", s.Hash) != p.Head {
		return s.Height, damaged(chainDir, fmt.Sprintf("it ends with block %d, not with the manifest's block %d", s.Height, p.Height))
	}
	return p.Height, nil
}

func (a *archive) loadSnapshot(ctx context.Context, c *chain.Chain, p chainPart, m *ledgerv1.SnapshotManifest) error {
	path := c.Road()
	for _, o := range p.objectsOf(changesKind) {
		proofs, err := readMessages[ledgerv1.ValidatorsProof](ctx, a, o)
		if err != nil {
			return err
		}
		for _, proof := range proofs {
			if err := path.Add(proof); err != nil {
				return blame(o.Name, err)
			}
		}
	}
	chunks := p.objectsOf(chunkKind)
	if len(chunks) != len(m.Chunks) {
		return damaged(chainDir, fmt.Sprintf("it has %d of the snapshot's %d chunks", len(chunks), len(m.Chunks)))
	}
	return blame(chainDir, c.Install(m, path, func(n uint32) ([]byte, error) {
		items, err := a.readItems(ctx, chunks[n])
		if err != nil || len(items) == 0 {
			return nil, err
		}
		return items[0], nil
	}))
}

// blame reports a refusal by package chain as damage to the named file. It returns other errors unchanged.
func blame(name string, err error) error {
	for _, refusal := range []error{chain.ErrRefused, chain.ErrGap, chain.ErrFork, chain.ErrTrust, ledger.ErrSnapshot} {
		if errors.Is(err, refusal) {
			return damaged(name, err)
		}
	}
	return err
}

// readMessages decodes the items of an object.
func readMessages[T any, M interface {
	*T
	proto.Message
}](ctx context.Context, a *archive, o object,
) ([]M, error) {
	items, err := a.readItems(ctx, o)
	all := make([]M, len(items))
	for i, item := range items {
		all[i] = new(T)
		if err := proto.Unmarshal(item, all[i]); err != nil {
			return nil, damaged(o.Name, err)
		}
	}
	return all, err
}

// verifySnapshotBlocks is the interval between the snapshots of a chain that is only verified. They let it drop old blocks.
const verifySnapshotBlocks = 10_000

// verifyChain restores a chain into a temporary directory, which keeps only the latest blocks, and adds the result to r.
func (a *archive) verifyChain(ctx context.Context, copies []chainPart, r *Report) (err error) {
	if len(copies) == 0 {
		return nil
	}
	choice, err := a.chooseChain(ctx, copies)
	if err != nil {
		return err
	}
	newest := copies[len(copies)-1]
	for _, o := range newest.Objects {
		if !choice.newest.has(o.Name) || newest.Damage.has(o.Name) {
			continue
		}
		_, err := a.readObject(ctx, o.object)
		if err := r.count(err); err != nil {
			return err
		}
	}
	dir, err := os.MkdirTemp("", "shardy-chain-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	cfg := chain.Config{Dir: dir, SnapshotBlocks: verifySnapshotBlocks, KeepSnapshots: 1, KeepBlocks: 1}
	height, refusal := a.loadChain(ctx, choice.part, cfg)
	if err := r.count(refusal); err != nil {
		return err
	}
	r.Chain = newest.ID
	r.ChainHeight = height
	r.ChainDamage = choice.report(height, refusal)
	return nil
}

// restoreChain writes the chain and the peer store to the data directory. It takes the ledger's latest blocks even
// for an earlier backup: blocks cannot be undone, and a node that lacks some could pay or vote a second time.
//
// Damage only shortens the chain. A restored node is behind its peers in any case, and fetches the rest from them.
func (r *restorer) restoreChain(ctx context.Context) error {
	copies := r.catalogue.copiesFor(r.backup)
	if len(copies) == 0 {
		return nil
	}
	choice, err := r.archive.chooseChain(ctx, copies)
	if err != nil {
		return fmt.Errorf("restore the ledger's chain: %w", err)
	}
	if err := r.recordHeight(copies[len(copies)-1].ID, choice.want); err != nil {
		return fmt.Errorf("record the height of the ledger's chain: %w", err)
	}
	dir := storage.MeshDir(r.Copy.Dir)
	cfg := chain.Config{Dir: filepath.Join(dir, "chain")}
	if len(copies) > 1 || choice.cause != "" { // An interrupted attempt may have loaded other objects.
		if err := os.RemoveAll(cfg.Dir); err != nil {
			return err
		}
	}
	height, err := r.archive.loadChain(ctx, choice.part, cfg)
	if err != nil && !errors.Is(err, ErrDamaged) {
		return fmt.Errorf("restore the ledger's chain: %w", err)
	}
	if len(choice.part.Objects) > 0 {
		r.result.Chain = choice.part.ID
	}
	r.result.ChainHeight = height
	r.result.ChainDamage = choice.report(height, err)
	peers := copies[len(copies)-1].Peers
	if len(peers) == 0 {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.Replace(filepath.Join(dir, "book"), peers)
}

// recordHeight records that the restored key may have signed a chain's blocks up to a height. If damage has shortened the
// chain and no peer has the rest, --mesh-fresh-log would otherwise let the key sign other blocks in their place. The
// record does not bind the key on a chain with another ID.
//
// Package node reads the file, and defines its format. No node can have written it yet, because the restore is unfinished.
func (r *restorer) recordHeight(chainID string, height uint64) error {
	if height == 0 {
		return nil
	}
	entry := fmt.Sprintf("%x %s", r.keys.public(), chainID)
	raw, err := json.Marshal(map[string]uint64{entry: height})
	if err != nil {
		return err
	}
	return durable.Replace(filepath.Join(r.Copy.Dir, storage.VotedFile), append(raw, '\n'))
}
