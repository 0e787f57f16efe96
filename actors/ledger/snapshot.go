package ledger

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/shardy-network/orchestrator/actors/ledger/light"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/actors/ledger/trie"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Size limits for snapshots.
const (
	MaxChunkBytes = 1 << 20   // size of an encoded SnapshotChunk
	MaxEntryBytes = 512 << 10 // size of an entry's value; the largest, a full validator set, is about 350 KiB
)

// Chunks yields a snapshot of the state in trie key order, in chunks of at most MaxChunkBytes.
func (s State) Chunks() func(yield func(*ledgerv1.SnapshotChunk) bool) {
	return func(yield func(*ledgerv1.SnapshotChunk) bool) {
		chunk := new(ledgerv1.SnapshotChunk)
		const frame = 16 // bytes reserved for the chunk number
		size := frame
		for trieKey, value := range s.trie.All(Hash{}) {
			n := entrySize(value)
			if size+n > MaxChunkBytes {
				if !yield(chunk) {
					return
				}
				chunk, size = &ledgerv1.SnapshotChunk{Chunk: chunk.Chunk + 1}, frame
			}
			size += n
			chunk.Entries = append(chunk.Entries, &ledgerv1.SnapshotEntry{Key: trieKey[:], Value: value})
		}
		yield(chunk)
	}
}

// entrySize returns the encoded size of an entry within a chunk.
func entrySize(value []byte) int {
	entry := 2 + protowire.SizeBytes(len(value)) + protowire.SizeBytes(len(Hash{}))
	return 1 + protowire.SizeBytes(entry)
}

// Import rebuilds a State from the chunks of a snapshot. It can be used once and is not safe for
// concurrent use.
type Import struct {
	header      *ledgerv1.Header
	head        Hash
	trie        trie.Trie
	last        []byte
	chunks      uint32
	numAccounts uint64
}

// NewImport starts importing the snapshot taken after the block with the given header. The imported
// state is verified only against this header, so the caller MUST have verified its certificate or
// otherwise trust it.
func NewImport(chain string, header []byte) (*Import, error) {
	h, err := light.ParseHeader(chain, header)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSnapshot, err)
	}
	return &Import{header: h, head: seal.HeaderHash(header)}, nil
}

// Add imports the next chunk. It retains the chunk's values, which the caller MUST NOT modify
// afterwards.
func (i *Import) Add(c *ledgerv1.SnapshotChunk) error {
	if c.GetChunk() != i.chunks {
		return fmt.Errorf("%w: chunk %d, want %d", ErrSnapshot, c.GetChunk(), i.chunks)
	}
	changes := make([]trie.Change, len(c.GetEntries()))
	for n, e := range c.GetEntries() {
		switch {
		case len(e.GetKey()) != len(Hash{}) || len(e.Value) == 0 || len(e.Value) > MaxEntryBytes:
			return fmt.Errorf("%w: malformed entry", ErrSnapshot)
		case i.last != nil && bytes.Compare(i.last, e.Key) >= 0:
			return fmt.Errorf("%w: entry %x is not in order", ErrSnapshot, e.Key)
		}
		changes[n] = trie.Change{Key: Hash(e.Key), Value: e.Value}
		i.last = e.Key
		if isAccount(Hash(e.Key), e.Value) {
			i.numAccounts++
		}
	}
	i.trie = i.trie.Update(changes)
	i.chunks++
	return nil
}

// Finish returns the imported state, or an error if it does not match the header's state root or is
// not a valid ledger state.
func (i *Import) Finish() (State, error) {
	if root := i.trie.Root(); !bytes.Equal(root[:], i.header.State) {
		return State{}, fmt.Errorf("%w: root is %x, want %x", ErrSnapshot, root, i.header.State)
	}
	s := State{
		chain: i.header.ChainId, height: i.header.Height, head: i.head, timeUs: i.header.TimeUs, trie: i.trie, numAccounts: i.numAccounts,
	}
	copy(s.genesis[:], i.header.Genesis)
	if s.height == 0 {
		s.genesis = Hash(i.header.Parent)
	}
	s.params = lookup[ledgerv1.Params](s, seal.ParamsKey())
	s.validators = lookup[ledgerv1.ValidatorSet](s, seal.ValidatorsKey())
	s.supply = lookup[ledgerv1.Supply](s, seal.SupplyKey())
	s.rules = storedRules(s)
	switch {
	case s.rules > LatestRules:
		return State{}, fmt.Errorf("%w: it has version %d of the rules; upgrade this program", ErrSnapshot, s.rules)
	case ValidateParams(s.params) != nil:
		return State{}, fmt.Errorf("%w: the parameters are missing or invalid", ErrSnapshot)
	case len(s.validators.GetValidators()) < 1 || len(s.validators.Validators) > light.MaxValidators:
		return State{}, fmt.Errorf("%w: the validator set is empty or too large", ErrSnapshot)
	case s.supply.GetTotal() == 0 || s.supply.Total > MaxSupply || sumSupply(s.supply) != s.supply.Total:
		return State{}, fmt.Errorf("%w: the money supply is out of range or does not add up", ErrSnapshot)
	}
	return s, nil
}

// WithGenesis returns an imported state that knows the SHA-256 of its encoded genesis. The header of a block under
// RulesPerJob does not supply it, but the blocks after a switch of the rules need it.
func (s State) WithGenesis(hash Hash) (State, error) {
	if s.genesis != (Hash{}) && s.genesis != hash {
		return State{}, fmt.Errorf("%w: it is of the genesis %x, want %x", ErrSnapshot, s.genesis, hash)
	}
	s.genesis = hash
	return s, nil
}
