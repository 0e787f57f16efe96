package operator

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// Limits on the blocks that one call reads.
const (
	maxBlocks     = 128
	defaultBlocks = 20
	maxBlockBytes = 16 << 20 // bytes of blocks that a list reads
	maxRun        = 256      // blocks per GetBlocks response
	// maxRunBytes limits the size of a GetBlocks response with several blocks. It is the default
	// receive limit of gRPC clients.
	maxRunBytes    = 4 << 20
	maxHashes      = 10_000   // most recent blocks that can be found by hash
	maxIndexBlocks = 2000     // blocks that one call adds to the hash index
	maxIndexBytes  = 64 << 20 // bytes of blocks that one call adds to the hash index
)

// GetBlock returns a block with the receipts of its transactions.
func (svc *ledgerService) GetBlock(
	ctx context.Context, req *operatorv1.GetBlockRequest,
) (*operatorv1.GetBlockResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	var height uint64
	switch which := req.Which.(type) {
	case *operatorv1.GetBlockRequest_Height:
		height = which.Height
	case *operatorv1.GetBlockRequest_Hash:
		if height, err = svc.heightOf(ctx, l, which.Hash); err != nil {
			return nil, err
		}
	default:
		return nil, invalidField("which", "set either height or hash")
	}
	b, err := svc.readBlock(ctx, l, height)
	if err != nil {
		return nil, err
	}
	return blockResponse(b), nil
}

func blockResponse(b LedgerBlock) *operatorv1.GetBlockResponse {
	return &operatorv1.GetBlockResponse{Hash: b.Hash[:], Block: b.Block, Receipts: b.Receipts}
}

// readBlock reads a block while holding svc.scans. If the client is anonymous, the read counts
// against its rate limit.
func (svc *ledgerService) readBlock(ctx context.Context, l Ledger, height uint64) (LedgerBlock, error) {
	if err := svc.scans.acquire(ctx); err != nil {
		return LedgerBlock{}, err
	}
	defer svc.scans.release()
	b, err := l.Block(height)
	anonymousClientOf(ctx).charge(proto.Size(b.Block) / readBytesPerUnit)
	return b, err
}

// GetBlocks returns consecutive blocks, oldest first.
func (svc *ledgerService) GetBlocks(
	ctx context.Context, req *operatorv1.GetBlocksRequest,
) (*operatorv1.GetBlocksResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	n := int(min(req.Limit, maxRun))
	if n == 0 {
		n = maxRun
	}
	if err := svc.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.scans.release()
	run, read, err := readRun(ctx, l, req.From, n)
	anonymousClientOf(ctx).charge((len(run)+blocksPerUnit-1)/blocksPerUnit + read/readBytesPerUnit)
	if err != nil {
		return nil, err
	}
	return &operatorv1.GetBlocksResponse{Blocks: run}, nil
}

// readRun reads up to n consecutive blocks, starting at height from. It stops when the response is
// full, but always returns at least one block or an error. If a block other than the first cannot
// be read, readRun returns those before it; the client gets the error when it asks for that block.
// read is the number of bytes read, including a block that did not fit.
func readRun(
	ctx context.Context, l Ledger, from uint64, n int,
) (run []*operatorv1.GetBlockResponse, read int, err error) {
	for size := 0; len(run) < n; {
		if ctx.Err() != nil {
			return run, read, context.Cause(ctx)
		}
		b, err := l.Block(from + uint64(len(run)))
		switch {
		case err != nil && len(run) > 0:
			return run, read, nil
		case err != nil:
			return nil, read, err
		}
		next := blockResponse(b)
		bytes := proto.Size(next)
		field := 1 + protowire.SizeBytes(bytes) // the block's size as a field of the response
		read += bytes
		if size+field > maxRunBytes && len(run) > 0 {
			return run, read, nil
		}
		run, size = append(run, next), size+field
		if size+field > maxRunBytes { // Another block of this size would not fit, so do not read it.
			return run, read, nil
		}
	}
	return run, read, nil
}

// heightOf returns the height of the block with this hash, which must be genesis or one of the last
// maxHashes blocks.
func (svc *ledgerService) heightOf(ctx context.Context, l Ledger, hash []byte) (uint64, error) {
	if len(hash) != len(ledger.Hash{}) {
		return 0, invalidField("hash", "must be 32 bytes long")
	}
	want := ledger.Hash(hash)
	switch s := l.State(); want {
	case l.Standing().Genesis:
		return 0, nil
	case s.Head():
		return s.Height(), nil
	}
	return svc.blockHashes.find(ctx, l, want)
}

// hashIndex maps the hashes of recent blocks to their heights. Lookups fill it lazily: each block
// is read once, and one call reads a bounded number. The index has its own lock and does not use
// the scan semaphore, so filling it neither waits for nor delays other block reads.
type hashIndex struct {
	lock     semaphore              // has capacity 1; guards the fields below
	heights  map[ledger.Hash]uint64 // covers the heights in [lo, hi)
	hashes   map[uint64]ledger.Hash
	lo       uint64
	hi       uint64
	capacity uint64 // in blocks
	budget   indexBudget
}

// indexBudget is the number of blocks and bytes that the current call may still read.
type indexBudget struct{ blocks, bytes int }

func newHashIndex(keep uint64) *hashIndex {
	return &hashIndex{lock: make(semaphore, 1), capacity: keep}
}

func (x *hashIndex) find(ctx context.Context, l Ledger, want ledger.Hash) (uint64, error) {
	if err := x.lock.acquire(ctx); err != nil {
		return 0, err
	}
	defer x.lock.release()
	if height := x.heights[want]; height != 0 {
		return height, nil
	}
	x.budget = indexBudget{blocks: maxIndexBlocks, bytes: maxIndexBytes}
	top := l.State().Height() + 1
	if err := x.advance(ctx, l, top); err != nil {
		return 0, err
	}
	for x.heights[want] == 0 && x.lo > 1 && x.hi-x.lo < x.capacity {
		err := x.indexBlock(ctx, l, x.lo-1)
		if errors.Is(err, ErrLedgerPruned) {
			break
		}
		if err != nil {
			return 0, err
		}
		x.lo--
	}
	if height := x.heights[want]; height != 0 {
		return height, nil
	}
	return 0, fmt.Errorf("%w: block %x is not among the last %d blocks", ErrNotOnLedger, want, x.capacity)
}

// advance indexes the new blocks below height top and evicts those that exceed the capacity.
func (x *hashIndex) advance(ctx context.Context, l Ledger, top uint64) error {
	if x.heights == nil || top-x.hi > x.capacity {
		x.heights = map[ledger.Hash]uint64{}
		x.hashes = map[uint64]ledger.Hash{}
		x.lo = top
		x.hi = top
	}
	for ; x.hi < top; x.hi++ {
		err := x.indexBlock(ctx, l, x.hi)
		// The chain was restored from a snapshot. Restart the index at the newest block.
		if errors.Is(err, ErrLedgerPruned) {
			x.heights = map[ledger.Hash]uint64{}
			x.hashes = map[uint64]ledger.Hash{}
			x.lo = top
			x.hi = top
			return nil
		}
		if err != nil {
			return err
		}
	}
	for ; x.hi-x.lo > x.capacity; x.lo++ {
		delete(x.heights, x.hashes[x.lo])
		delete(x.hashes, x.lo)
	}
	return nil
}

func (x *hashIndex) indexBlock(ctx context.Context, l Ledger, height uint64) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if x.budget.blocks <= 0 || x.budget.bytes <= 0 {
		return errIndexing
	}
	b, err := l.Block(height)
	if err == nil {
		x.heights[b.Hash] = height
		x.hashes[height] = b.Hash
		x.budget = indexBudget{blocks: x.budget.blocks - 1, bytes: x.budget.bytes - proto.Size(b.Block)}
	}
	return err
}

// ListBlocks lists blocks, newest first. A page ends early if its blocks are large.
func (svc *ledgerService) ListBlocks(
	ctx context.Context, req *operatorv1.ListBlocksRequest,
) (*operatorv1.ListBlocksResponse, error) {
	l, err := svc.requireLedger()
	if err != nil {
		return nil, err
	}
	n := int(min(req.PageSize, maxBlocks))
	if n == 0 {
		n = defaultBlocks
	}
	if err := svc.scans.acquire(ctx); err != nil {
		return nil, err
	}
	defer svc.scans.release()
	before := l.State().Height() + 1
	if req.Before != 0 {
		before = min(before, req.Before)
	}
	res := &operatorv1.ListBlocksResponse{}
	before, read, err := eachBlock(ctx, l, before, n, func(_ uint64, b LedgerBlock) (bool, error) {
		row, err := blockSummary(b)
		res.Blocks = append(res.Blocks, row)
		return err == nil, err
	})
	anonymousClientOf(ctx).charge(read / readBytesPerUnit)
	res.NextBefore = before
	return res, err
}

// eachBlock calls visit for the blocks below height before, newest first. It stops after n blocks,
// after maxBlockBytes, or when visit returns false. next is the value of before with which to
// continue, or 0 if no blocks are left. read is the number of bytes read.
func eachBlock(
	ctx context.Context, l Ledger, before uint64, n int, visit func(height uint64, b LedgerBlock) (bool, error),
) (next uint64, read int, err error) {
	for ; before > 0 && n > 0 && read < maxBlockBytes; n-- {
		if ctx.Err() != nil {
			return 0, read, context.Cause(ctx)
		}
		b, err := l.Block(before - 1)
		if errors.Is(err, ErrLedgerPruned) {
			return 0, read, nil
		}
		if err != nil {
			return 0, read, err
		}
		read += proto.Size(b.Block)
		more, err := visit(before-1, b)
		if err != nil || !more {
			return before, read, err
		}
		before--
	}
	return before, read, nil
}

// blockSummary describes a block without including its transactions.
func blockSummary(b LedgerBlock) (*operatorv1.BlockSummary, error) {
	h := new(ledgerv1.Header)
	if err := proto.Unmarshal(b.Block.GetBlock().GetHeader(), h); err != nil {
		return nil, fmt.Errorf("header of block %x: %w", b.Hash, err)
	}
	s := &operatorv1.BlockSummary{
		Hash: b.Hash[:], Header: h, Transactions: uint32(len(b.Block.Block.Transactions)),
		Signatures: uint32(len(b.Block.GetCertificate().GetSignatures())), Bytes: uint64(proto.Size(b.Block)),
	}
	for _, r := range b.Receipts {
		if r.GetCode() != ledgerv1.ReceiptCode_RECEIPT_CODE_OK {
			s.Failed++
		}
	}
	return s, nil
}
