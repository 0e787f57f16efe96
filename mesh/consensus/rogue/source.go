package rogue

import (
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/mesh/chain"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// faultySource serves the chain's data, and corrupts it while Serve is enabled.
type faultySource struct {
	*chain.Chain
	r *Rogue
}

// Status claims a height that the chain has not reached.
func (s faultySource) Status() chain.Status {
	st := s.Chain.Status()
	if s.r.enabled(Serve) {
		s.r.count(falseStatuses)
		// Every other claim is so far ahead that a client would use a snapshot.
		if st.Height += 50; s.r.counts[falseStatuses].Load()%2 == 0 {
			st.Height += 1 << 20
		}
		st.Hash[0] ^= 1
	}
	return st
}

// Block corrupts the block in one of six ways.
func (s faultySource) Block(height uint64) (*ledgerv1.CertifiedBlock, error) {
	if !s.r.enabled(Serve) {
		return s.Chain.Block(height)
	}
	b, err := s.Chain.Block(min(height, s.Chain.Height()))
	if err != nil || b.GetCertificate() == nil {
		return b, err
	}
	b = proto.CloneOf(b)
	s.r.count(badBlocks)
	switch s.r.counts[badBlocks].Load() % 6 {
	case 0:
		b.Certificate.Signatures = b.Certificate.Signatures[:1]
	case 1:
		b.Certificate.Signatures[0].Signature[3] ^= 1
	case 2:
		b.Block.Header[len(b.Block.Header)-1] ^= 1
	case 3:
		b.Block.Transactions = append(b.Block.Transactions, s.r.invalidTransaction())
	case 4:
		b.Block.Transactions = nil
	case 5:
		b.Certificate = nil
	}
	return b, nil
}

// Manifest corrupts the hash of the first chunk.
func (s faultySource) Manifest(height uint64) (*ledgerv1.SnapshotManifest, error) {
	m, err := s.Chain.Manifest(height)
	if err != nil || !s.r.enabled(Serve) {
		return m, err
	}
	m = proto.CloneOf(m)
	s.r.count(badSnapshots)
	m.Chunks[0][0] ^= 1
	return m, nil
}

// Chunk corrupts the first value in the chunk.
func (s faultySource) Chunk(height uint64, n uint32) ([]byte, error) {
	b, err := s.Chain.Chunk(height, n)
	if err != nil || !s.r.enabled(Serve) {
		return b, err
	}
	s.r.count(badSnapshots)
	c := new(ledgerv1.SnapshotChunk)
	if err := proto.Unmarshal(b, c); err != nil {
		return nil, err
	}
	if len(c.Entries) > 0 && len(c.Entries[0].Value) > 0 {
		c.Entries[0].Value[0] ^= 1
	}
	return proto.Marshal(c)
}

// Changes returns a corrupt proof of a validator set change.
func (s faultySource) Changes(after uint64, limit int) ([]*ledgerv1.ValidatorsProof, bool, error) {
	list, more, err := s.Chain.Changes(after, limit)
	if err != nil || !s.r.enabled(Serve) || len(list) == 0 {
		return list, more, err
	}
	s.r.count(badSnapshots)
	p := proto.CloneOf(list[0])
	p.Header[len(p.Header)-1] ^= 1
	return []*ledgerv1.ValidatorsProof{p}, true, nil
}
