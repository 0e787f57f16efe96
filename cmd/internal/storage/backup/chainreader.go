package backup

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/mesh/chain"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// ChainSource is the API's ChainBackupService.
type ChainSource interface {
	DescribeChain(context.Context, *operatorv1.DescribeChainRequest) (*operatorv1.DescribeChainResponse, error)
	ReadChain(context.Context, *operatorv1.ReadChainRequest) (*operatorv1.ReadChainResponse, error)
}

// A ChainReader is the ChainSource of an open chain.
type ChainReader struct {
	Chain *chain.Chain
	// Peers returns the encoded peer store.
	Peers func() []byte
}

// A response of ReadChain ends when it has reached one of these limits.
const (
	chainPageBytes  = 1 << 20
	chainPageBlocks = 1024
)

// DescribeChain returns the extent of the chain.
func (r ChainReader) DescribeChain(
	context.Context, *operatorv1.DescribeChainRequest,
) (*operatorv1.DescribeChainResponse, error) {
	s := r.Chain.Status()
	return &operatorv1.DescribeChainResponse{
		ChainId: r.Chain.ID(), Genesis: s.Genesis[:], Height: s.Height, LowHeight: s.Low, SnapshotHeight: s.Snapshot,
		Peers: r.Peers(),
	}, nil
}

// ReadChain returns a part of the chain. Its errors are those of package chain.
func (r ChainReader) ReadChain(_ context.Context, req *operatorv1.ReadChainRequest) (*operatorv1.ReadChainResponse, error) {
	var items [][]byte
	var item []byte
	var err error
	switch p := req.GetPart().(type) {
	case *operatorv1.ReadChainRequest_GenesisOffset:
		item, err = r.Chain.ReadGenesis(p.GenesisOffset, chainPageBytes)
	case *operatorv1.ReadChainRequest_BlocksFrom:
		items, err = r.blocks(p.BlocksFrom)
	case *operatorv1.ReadChainRequest_ChangesAfter:
		items, err = r.changes(p.ChangesAfter)
	case *operatorv1.ReadChainRequest_Snapshot:
		item, err = r.snapshot(p.Snapshot)
	case *operatorv1.ReadChainRequest_Chunk:
		item, err = r.Chain.Chunk(p.Chunk.GetHeight(), p.Chunk.GetIndex())
	default:
		err = fmt.Errorf("%w: the request names no part", chain.ErrNotFound)
	}
	if err != nil {
		return nil, err
	}
	if len(item) > 0 {
		items = [][]byte{item}
	}
	return &operatorv1.ReadChainResponse{Items: items}, nil
}

func (r ChainReader) blocks(from uint64) (items [][]byte, _ error) {
	size := 0
	for h := from; h <= r.Chain.Height() && size < chainPageBytes && len(items) < chainPageBlocks; h++ {
		b, err := r.Chain.Block(h)
		if err != nil {
			return nil, err
		}
		item, err := proto.Marshal(b)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
		size += len(item)
	}
	return items, nil
}

func (r ChainReader) changes(after uint64) (items [][]byte, _ error) {
	proofs, _, err := r.Chain.Changes(after, 0)
	if errors.Is(err, chain.ErrPruned) { // The node has started from a trusted snapshot, as a restored one will.
		return nil, nil
	}
	for _, p := range proofs {
		item, err := proto.Marshal(p)
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, err
}

func (r ChainReader) snapshot(height uint64) ([]byte, error) {
	m, err := r.Chain.Manifest(height)
	if err != nil {
		return nil, err
	}
	return proto.Marshal(m)
}
