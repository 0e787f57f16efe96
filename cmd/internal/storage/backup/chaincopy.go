package backup

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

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
	Start   bool          `json:"start,omitempty"`
	Objects []chainObject `json:"objects,omitempty"`
	Height  uint64        `json:"height"`
	Head    string        `json:"head"`            // the hash of the block at Height
	Peers   []byte        `json:"peers,omitempty"` // the peer store
	// Damage is what the run could not repair in the whole copy. Later runs try again.
	Damage chainDamage `json:"damage,omitzero"`
}

// A chainObject is an object of a chain, with the position from which a repair can copy it again.
type chainObject struct {
	object
	Items int `json:"items"`
	// Height is that of the last block in the object, or of the snapshot that it belongs to. It is 0 for the genesis.
	Height uint64 `json:"height,omitempty"`
	// Head is the hash of the block at Height. Chunks and changes of validators have none.
	Head string `json:"head,omitempty"`
	// Index is the number of a chunk, or the version of the validator set that the first change starts from.
	Index uint64 `json:"index,omitempty"`
}

func (o chainObject) kind() string { return strings.TrimPrefix(path.Ext(o.Name), ".") }

// continued returns an empty part that follows p.
func (p chainPart) continued() *chainPart {
	p.Start = false
	p.Objects = nil
	return &p
}

func (p chainPart) objectsOf(kind string) (all []object) {
	for _, o := range p.Objects {
		if o.kind() == kind {
			all = append(all, o.object)
		}
	}
	return all
}

// firstBlock returns the height of the first block of a whole copy, which is that of its snapshot if it has one.
func (p chainPart) firstBlock() uint64 {
	for _, o := range p.Objects {
		if o.kind() == snapshotKind {
			return o.Height
		}
	}
	return 1
}

// restorable returns the last block that a restore reaches, as far as the runs know.
func (p chainPart) restorable() uint64 {
	if p.Damage.exists() {
		return p.Damage.Height
	}
	return p.Height
}

// copies returns the copies of a ledger's chain in the manifests, oldest first and with all their objects.
func (c catalogue) copies(genesis string) (all []chainPart) {
	for _, m := range c.manifests {
		if m.Chain == nil || m.Chain.Genesis != genesis {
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

// chain returns the copy that the latest manifest with a chain belongs to. Its ID is empty if there is none.
func (c catalogue) chain() chainPart {
	for _, m := range slices.Backward(c.manifests) {
		if m.Chain != nil {
			all := c.copies(m.Chain.Genesis)
			return all[len(all)-1]
		}
	}
	return chainPart{}
}

// copiesFor returns the copies from which a backup's chain is restored: those of the backup's ledger, or of the newest
// ledger if the backup has none.
func (c catalogue) copiesFor(backup *manifest) []chainPart {
	if backup.Chain != nil {
		return c.copies(backup.Chain.Genesis)
	}
	return c.copies(c.chain().Genesis)
}

// A chainError reports that the orchestrator has not supplied its chain. The events are still worth a backup.
type chainError struct{ error }

func invalidChain(why any) error { return chainError{fmt.Errorf("%w: %v", errResponse, why)} }

// errBranch returns the error for an orchestrator whose chain differs from the destination's at a height.
func errBranch(height uint64) error {
	return chainError{fmt.Errorf("the orchestrator's chain does not continue the destination's block %d. "+
		"Keep the destination, whose chain may be the true one, and compare both with another operator's", height)}
}

// addChain adds the orchestrator's new blocks to the next manifest. They are read after the events, so the chain has
// every payment that the events know of. If the orchestrator fails or has no ledger, the manifest keeps the chain that
// the destination has, even a damaged one. addChain returns the cause of such a failure as text.
func (r *run) addChain(ctx context.Context) (failure string, _ error) {
	if r.hasLedger {
		err := r.copyChain(ctx)
		cause, failed := errors.AsType[chainError](err)
		if !failed || ctx.Err() != nil {
			return "", err
		}
		failure = cause.Error()
	}
	r.next.Chain = nil // The commit removes the objects that were written in vain.
	if r.chain.ID != "" {
		r.next.Chain = r.chain.continued()
	}
	return failure, nil
}

// copyChain continues the destination's copy of the orchestrator's chain. It begins another copy instead if there is none,
// if the orchestrator has pruned the next block, or if it can supply more than what is left of a damaged copy.
// The earlier copy stays, because it may have blocks that the orchestrator lacks.
func (r *run) copyChain(ctx context.Context) error {
	d, err := r.Chain.DescribeChain(ctx, new(operatorv1.DescribeChainRequest))
	if err != nil {
		return chainError{err}
	}
	genesis := hex.EncodeToString(d.Genesis)
	if r.chain.Genesis != genesis {
		if err := r.returnToLedger(ctx, genesis); err != nil {
			return err
		}
	}
	old := r.chain
	same := old.Genesis == genesis
	mending := same && old.Damage.exists() && (d.Height > old.restorable() || d.Height >= old.Height)
	if mending {
		if err := r.checkBranch(ctx, d); err != nil {
			return err
		}
	}
	replacing := mending || (same && d.LowHeight > old.Height+1)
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
		// Repacked content must be in a complete backup, because a later run may discard an unfinished manifest.
		if !replacing && !r.next.Erased && r.next.bytes() >= r.writer.limits.commitBytes {
			r.chain = *r.next.Chain.continued()
			if err := r.commit(ctx); err != nil {
				return err
			}
			r.next.Chain = r.chain.continued()
		}
	}
	if mending {
		r.chainRepairs.replaced(old, *r.next.Chain)
	}
	return nil
}

// returnToLedger makes the run continue the destination's newest copy of a ledger's chain, if there is one. No run has
// checked that copy while the orchestrator was on another ledger.
func (r *run) returnToLedger(ctx context.Context, genesis string) error {
	c, err := r.archive.readCatalogue(ctx, r.next.Number-1)
	copies := c.copies(genesis)
	if err != nil || len(copies) == 0 {
		return err
	}
	r.chain = copies[len(copies)-1]
	return r.repairChain(ctx, true)
}

// checkBranch compares the highest block whose hash both the manifests and the orchestrator have. Without it, damage
// would let another branch take the place of the destination's.
func (r *run) checkBranch(ctx context.Context, d *operatorv1.DescribeChainResponse) error {
	for _, o := range slices.Backward(r.chain.Objects) {
		if o.Head == "" || o.Height < max(d.LowHeight, 1) || o.Height > d.Height {
			continue
		}
		items, err := r.readBlocks(ctx, o.Height)
		if err != nil {
			return err
		}
		b := new(ledgerv1.CertifiedBlock)
		if err := proto.Unmarshal(items[0], b); err != nil {
			return invalidChain(err)
		}
		hash := seal.HeaderHash(b.GetBlock().GetHeader())
		if hex.EncodeToString(hash[:]) != o.Head {
			return errBranch(o.Height)
		}
		return nil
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

// readGenesis returns the encoded genesis.
func (r *run) readGenesis(ctx context.Context) (encoded []byte, _ error) {
	for len(encoded) <= light.MaxGenesisFileBytes {
		items, err := r.readChain(ctx, &operatorv1.ReadChainRequest{
			Part: &operatorv1.ReadChainRequest_GenesisOffset{GenesisOffset: uint64(len(encoded))},
		})
		if err != nil {
			return nil, err
		}
		if len(items) == 0 || len(items[0]) == 0 {
			break
		}
		encoded = append(encoded, items[0]...)
	}
	return encoded, nil
}

func (r *run) readChanges(ctx context.Context, after uint64) ([][]byte, error) {
	return r.readChain(ctx, &operatorv1.ReadChainRequest{Part: &operatorv1.ReadChainRequest_ChangesAfter{ChangesAfter: after}})
}

func (r *run) readSnapshot(ctx context.Context, height uint64) ([][]byte, error) {
	return r.readChain(ctx, &operatorv1.ReadChainRequest{Part: &operatorv1.ReadChainRequest_Snapshot{Snapshot: height}})
}

func (r *run) readChunk(ctx context.Context, height, index uint64) ([][]byte, error) {
	return r.readChain(ctx, &operatorv1.ReadChainRequest{
		Part: &operatorv1.ReadChainRequest_Chunk{Chunk: &operatorv1.ChainChunk{Height: height, Index: uint32(index)}},
	})
}

// readBlocks returns at least one block.
func (r *run) readBlocks(ctx context.Context, from uint64) ([][]byte, error) {
	items, err := r.readChain(ctx, &operatorv1.ReadChainRequest{Part: &operatorv1.ReadChainRequest_BlocksFrom{BlocksFrom: from}})
	if err == nil && len(items) == 0 {
		return nil, invalidChain(fmt.Sprintf("block %d is missing", from))
	}
	return items, err
}

// writeChain stores items as the next object of the chain. The argument o has their position.
func (r *run) writeChain(ctx context.Context, kind string, o chainObject, items [][]byte) (err error) {
	if len(items) == 0 {
		return nil
	}
	o.Items = len(items)
	o.object, err = r.archive.writeItems(ctx, chainPrefix(r.next.Number), kind, listOf(items))
	r.next.Chain.Objects = append(r.next.Chain.Objects, o)
	return err
}

// startChain copies the genesis, and the newest snapshot if the orchestrator lacks the first blocks.
func (r *run) startChain(ctx context.Context, d *operatorv1.DescribeChainResponse) error {
	encoded, err := r.readGenesis(ctx)
	if err != nil {
		return err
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
	err = r.writeChain(ctx, genesisKind, chainObject{Head: r.next.Chain.Head}, [][]byte{encoded})
	if err != nil || d.LowHeight <= 1 {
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
		position := chainObject{Height: height, Index: client.Validators.Version}
		items, err := r.readChanges(ctx, position.Index)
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
				return r.writeChain(ctx, changesKind, position, items[:i])
			}
		}
		if err := r.writeChain(ctx, changesKind, position, items); err != nil {
			return err
		}
	}
}

func (r *run) copySnapshot(ctx context.Context, height uint64) error {
	items, err := r.readSnapshot(ctx, height)
	if err != nil {
		return err
	}
	m, block, err := parseSnapshot(items)
	if err != nil {
		return invalidChain(err)
	}
	head := hex.EncodeToString(block.Hash)
	if err := r.writeChain(ctx, snapshotKind, chainObject{Height: block.Height, Head: head}, items); err != nil {
		return err
	}
	for i, hash := range m.Chunks {
		items, err := r.readChunk(ctx, height, uint64(i))
		if err != nil {
			return err
		}
		if len(items) != 1 || digest(items[0]) != hex.EncodeToString(hash) {
			return invalidChain("a chunk of the snapshot does not match its hash")
		}
		if err := r.writeChain(ctx, chunkKind, chainObject{Height: block.Height, Index: uint64(i)}, items); err != nil {
			return err
		}
	}
	r.next.Chain.Height = block.Height
	r.next.Chain.Head = head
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
		items, err := r.readBlocks(ctx, p.Height+1)
		if err != nil {
			return err
		}
		for _, item := range items {
			if err := p.extend(item); err != nil {
				return err
			}
			all = append(all, item)
			size += len(item)
		}
	}
	return r.writeChain(ctx, blocksKind, chainObject{Height: p.Height, Head: p.Head}, all)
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
		return errBranch(p.Height)
	}
	hash := seal.HeaderHash(b.Block.Header)
	p.Height = h.Height
	p.Head = hex.EncodeToString(hash[:])
	return nil
}
