package backup

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// These are the kinds of the chain's objects, which end their names.
const (
	genesisKind  = "genesis"
	changesKind  = "changes"
	snapshotKind = "snapshot"
	chunkKind    = "chunk"
	blocksKind   = "blocks"
)

// A chainPart describes a ledger's chain, or the part of it that one manifest adds.
type chainPart struct {
	ID      string `json:"id"`
	Genesis string `json:"genesis"` // the SHA-256 of the encoded genesis
	// Start is set if Objects begins with the genesis, and so does not continue the earlier manifests' chain.
	Start   bool     `json:"start,omitempty"`
	Objects []object `json:"objects,omitempty"`
	Height  uint64   `json:"height"`
	Head    string   `json:"head"`            // the hash of the block at Height
	Peers   []byte   `json:"peers,omitempty"` // the peer store
}

// continued returns an empty part that follows p.
func (p chainPart) continued() *chainPart {
	p.Start = false
	p.Objects = nil
	return &p
}

func (p chainPart) objectsOf(kind string) []object {
	return slices.DeleteFunc(slices.Clone(p.Objects), func(o object) bool { return path.Ext(o.Name) != "."+kind })
}

// chains returns the copies of chains in the manifests, oldest first and with all their objects.
func (c catalogue) chains() (all []chainPart) {
	for _, m := range c.manifests {
		if m.Chain == nil {
			continue
		}
		if m.Chain.Start || len(all) == 0 {
			all = append(all, chainPart{})
		}
		whole := &all[len(all)-1]
		earlier := whole.Objects
		*whole = *m.Chain
		whole.Objects = append(earlier, m.Chain.Objects...)
	}
	return all
}

// chain returns the newest copy of a chain, which the next run continues. Its ID is empty if there is none.
func (c catalogue) chain() chainPart {
	all := c.chains()
	if len(all) == 0 {
		return chainPart{}
	}
	return all[len(all)-1]
}

// chainFor returns the chain that is restored with a backup: the highest copy of the backup's ledger, or of the newest
// ledger if the backup has none. The newest of equal copies wins, because it may replace a damaged one.
func (c catalogue) chainFor(backup *manifest) (best chainPart) {
	genesis := c.chain().Genesis
	if backup.Chain != nil {
		genesis = backup.Chain.Genesis
	}
	for _, p := range c.chains() {
		if p.Genesis == genesis && p.Height >= best.Height {
			best = p
		}
	}
	return best
}

// A chainError reports that the orchestrator has not supplied its chain. The events are still worth a backup.
type chainError struct{ error }

func invalidChain(why any) error { return chainError{fmt.Errorf("%w: %v", errResponse, why)} }

// addChain adds the orchestrator's new blocks to the next manifest. They are read after the events, so the chain has
// every payment that the events know of. If the orchestrator fails, the manifest keeps the chain that the destination
// has, and addChain returns the cause as text. Damage to that chain must be repaired, though.
func (r *run) addChain(ctx context.Context, hasLedger bool) (failure string, _ error) {
	var damage error
	for _, o := range r.chain.Objects {
		if r.damage[o.Name] != nil {
			damage = r.damage[o.Name]
		}
	}
	var err error
	if hasLedger {
		err = r.copyChain(ctx, damage)
	}
	cause, failed := errors.AsType[chainError](err)
	switch {
	case err != nil && (!failed || ctx.Err() != nil):
		return "", err
	case hasLedger && !failed:
		return "", nil
	case damage != nil:
		return "", errors.Join(damage, err)
	}
	r.next.Chain = nil // The commit removes the objects that were written in vain.
	if r.chain.ID != "" {
		r.next.Chain = r.chain.continued()
	}
	if failed {
		failure = cause.Error()
	}
	return failure, nil
}

// copyChain continues the destination's chain. It copies the chain from its start instead if the destination has none,
// that of another ledger, a damaged one, or one whose next block the orchestrator has pruned.
func (r *run) copyChain(ctx context.Context, damage error) error {
	d, err := r.Chain.DescribeChain(ctx, new(operatorv1.DescribeChainRequest))
	if err != nil {
		return chainError{err}
	}
	same := r.chain.Genesis == hex.EncodeToString(d.Genesis)
	if same && damage != nil && d.Height < r.chain.Height {
		return chainError{fmt.Errorf("the orchestrator has reached only block %d of %d", d.Height, r.chain.Height)}
	}
	replacing := same && (damage != nil || d.LowHeight > r.chain.Height+1)
	r.next.Chain = r.chain.continued()
	if !same || replacing {
		if err := r.startChain(ctx, d); err != nil {
			return err
		}
	}
	if len(d.Peers) > 0 {
		r.next.Chain.Peers = d.Peers
	}
	for r.next.Chain.Height < d.Height {
		if err := r.copyBlocks(ctx, d.Height); err != nil {
			return err
		}
		// A replacement is committed at once, because its beginning is worth less than the chain that it replaces.
		if !replacing && r.next.bytes() >= r.writer.limits.commitBytes {
			r.chain = *r.next.Chain.continued()
			if err := r.commit(ctx); err != nil {
				return err
			}
			r.next.Chain = r.chain.continued()
		}
	}
	// An intact copy stays. It has blocks that the orchestrator has pruned, and nothing shows that the snapshot follows them.
	if same && damage != nil {
		for _, o := range r.chain.Objects {
			r.next.Replaces = append(r.next.Replaces, o.Name)
		}
	}
	return nil
}

func (r *run) readChain(ctx context.Context, req *operatorv1.ReadChainRequest) ([][]byte, error) {
	res, err := r.Chain.ReadChain(ctx, req)
	if err != nil {
		return nil, chainError{err}
	}
	return res.Items, nil
}

// writeChain stores items as the next object of the chain.
func (r *run) writeChain(ctx context.Context, kind string, items [][]byte) error {
	if len(items) == 0 {
		return nil
	}
	var list []byte
	for _, item := range items {
		list = appendItem(list, item)
	}
	o, err := r.archive.writeItems(ctx, chainPrefix(r.next.Number), kind, list)
	r.next.Chain.Objects = append(r.next.Chain.Objects, o)
	return err
}

// startChain copies the genesis, and the newest snapshot if the orchestrator lacks the first blocks.
func (r *run) startChain(ctx context.Context, d *operatorv1.DescribeChainResponse) error {
	var encoded []byte
	for len(encoded) <= light.MaxGenesisFileBytes {
		items, err := r.readChain(ctx, &operatorv1.ReadChainRequest{
			Part: &operatorv1.ReadChainRequest_GenesisOffset{GenesisOffset: uint64(len(encoded))},
		})
		if err != nil {
			return err
		}
		if len(items) == 0 || len(items[0]) == 0 {
			break
		}
		encoded = append(encoded, items[0]...)
	}
	state, _, err := ledger.Genesis(encoded)
	if err != nil {
		return invalidChain(err)
	}
	if digest(encoded) != hex.EncodeToString(d.Genesis) {
		return invalidChain("the genesis does not match its hash")
	}
	head := state.Head()
	r.next.Chain = &chainPart{ID: state.Chain(), Genesis: digest(encoded), Start: true, Head: hex.EncodeToString(head[:])}
	if err := r.writeChain(ctx, genesisKind, [][]byte{encoded}); err != nil || d.LowHeight <= 1 {
		return err
	}
	if err := r.copyChanges(ctx, state, d.SnapshotHeight); err != nil {
		return err
	}
	return r.copySnapshot(ctx, d.SnapshotHeight)
}

// copyChanges copies the changes of the validator set before a height. Light clients need them.
func (r *run) copyChanges(ctx context.Context, genesis ledger.State, height uint64) error {
	client := light.Client{Chain: genesis.Chain(), Validators: genesis.Validators()}
	for {
		items, err := r.readChain(ctx, &operatorv1.ReadChainRequest{
			Part: &operatorv1.ReadChainRequest_ChangesAfter{ChangesAfter: client.Validators.Version},
		})
		if err != nil || len(items) == 0 {
			return err
		}
		for i, item := range items {
			p := new(ledgerv1.ValidatorsProof)
			if err := proto.Unmarshal(item, p); err != nil {
				return invalidChain(err)
			}
			if err := client.Follow(p); err != nil {
				return invalidChain(err)
			}
			if client.Height >= height {
				return r.writeChain(ctx, changesKind, items[:i])
			}
		}
		if err := r.writeChain(ctx, changesKind, items); err != nil {
			return err
		}
	}
}

func (r *run) copySnapshot(ctx context.Context, height uint64) error {
	items, err := r.readChain(ctx, &operatorv1.ReadChainRequest{Part: &operatorv1.ReadChainRequest_Snapshot{Snapshot: height}})
	if err != nil {
		return err
	}
	m, block, err := parseSnapshot(items)
	if err != nil {
		return invalidChain(err)
	}
	if err := r.writeChain(ctx, snapshotKind, items); err != nil {
		return err
	}
	for i, hash := range m.Chunks {
		items, err := r.readChain(ctx, &operatorv1.ReadChainRequest{
			Part: &operatorv1.ReadChainRequest_Chunk{Chunk: &operatorv1.ChainChunk{Height: height, Index: uint32(i)}},
		})
		if err != nil {
			return err
		}
		if len(items) != 1 || digest(items[0]) != hex.EncodeToString(hash) {
			return invalidChain("a chunk of the snapshot does not match its hash")
		}
		if err := r.writeChain(ctx, chunkKind, items); err != nil {
			return err
		}
	}
	r.next.Chain.Height = block.Height
	r.next.Chain.Head = hex.EncodeToString(block.Hash)
	return nil
}

// parseSnapshot returns the manifest of a snapshot, and identifies its block.
func parseSnapshot(items [][]byte) (*ledgerv1.SnapshotManifest, chain.Trusted, error) {
	m := new(ledgerv1.SnapshotManifest)
	if len(items) != 1 || proto.Unmarshal(items[0], m) != nil || len(m.Chunks) > chain.MaxChunks {
		return nil, chain.Trusted{}, errors.New("the manifest of the snapshot is malformed")
	}
	header := m.GetBlock().GetBlock().GetHeader()
	h, err := light.ParseHeader("", header)
	hash := seal.HeaderHash(header)
	return m, chain.Trusted{Height: h.GetHeight(), Hash: hash[:]}, err
}

// copyBlocks writes one object of blocks. It stops soon after the given height.
func (r *run) copyBlocks(ctx context.Context, height uint64) error {
	p := r.next.Chain
	var all [][]byte
	for size := 0; p.Height < height && size < r.writer.limits.objectBytes; {
		items, err := r.readChain(ctx, &operatorv1.ReadChainRequest{Part: &operatorv1.ReadChainRequest_BlocksFrom{BlocksFrom: p.Height + 1}})
		if err != nil {
			return err
		}
		if len(items) == 0 {
			return invalidChain(fmt.Sprintf("block %d is missing", p.Height+1))
		}
		for _, item := range items {
			if err := p.extend(item); err != nil {
				return err
			}
			all = append(all, item)
			size += len(item)
		}
	}
	return r.writeChain(ctx, blocksKind, all)
}

// extend makes an encoded block the head of p, if it follows the present one.
func (p *chainPart) extend(encoded []byte) error {
	b := new(ledgerv1.CertifiedBlock)
	if err := proto.Unmarshal(encoded, b); err != nil {
		return invalidChain(err)
	}
	h, err := light.ParseHeader(p.ID, b.GetBlock().GetHeader())
	if err != nil {
		return invalidChain(err)
	}
	if h.Height != p.Height+1 || hex.EncodeToString(h.Parent) != p.Head {
		return chainError{fmt.Errorf("the orchestrator's chain does not continue the destination's block %d. "+
			"Keep the destination, whose chain may be the true one, and compare both with another operator's", p.Height)}
	}
	hash := seal.HeaderHash(b.Block.Header)
	p.Height = h.Height
	p.Head = hex.EncodeToString(hash[:])
	return nil
}
