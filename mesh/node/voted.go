package node

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/mesh/consensus"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// maxVotedBytes limits the size of Config.VotedFile, which has one short entry for each chain.
const maxVotedBytes = 1 << 20

// markerTimeout limits one call of Markers.
const markerTimeout = time.Minute

// Markers is a set of names that all holders of a key share. It must be safe for concurrent use.
type Markers interface {
	// Has reports whether the set contains a name.
	Has(ctx context.Context, name string) (bool, error)
	// Add MUST make the name durable before it returns.
	Add(ctx context.Context, name string) error
}

// votedRecord remembers, outside Config.Dir, on which chains a key has voted. Without it, a founder that has lost that
// directory could not be told from one that starts its ledger. Chains are told apart by their IDs, because two votes
// for one ID conflict even if their chains have different genesis files.
type votedRecord struct {
	file    string  // empty if nothing is recorded
	entry   string  // the key in hex, a space and the chain ID
	markers Markers // nil unless the key is shared

	mu      sync.Mutex
	marked  bool              // markers has the entry
	heights map[string]uint64 // the file's content: for each entry, a height that its chain has reached
}

func openVotedRecord(file string, key []byte, chain string) (*votedRecord, error) {
	r := &votedRecord{file: file, entry: hex.EncodeToString(key) + " " + chain, heights: map[string]uint64{}}
	if file == "" {
		return r, nil
	}
	info, err := os.Stat(file)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return nil, err
	}
	var raw []byte
	if info.Size() <= maxVotedBytes {
		raw, err = os.ReadFile(file)
	}
	if err != nil {
		return nil, err
	}
	r.heights, err = parseVoted(raw)
	if err != nil {
		return nil, fmt.Errorf("%s, the record of this key's votes, is damaged; remove it if the chain and the votes are intact: %w", file, err)
	}
	return r, nil
}

// share makes the record use markers too, unless that is nil.
func (r *votedRecord) share(ctx context.Context, markers Markers) (err error) {
	if markers == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, markerTimeout)
	defer cancel()
	r.markers = markers
	r.marked, err = markers.Has(ctx, r.markerName())
	if err != nil {
		return fmt.Errorf("read the cluster's record of this key's votes: %w", err)
	}
	return nil
}

func (r *votedRecord) markerName() string {
	return fmt.Sprintf("voted-%x", sha256.Sum256([]byte(r.entry)))
}

// mark tells the key's other holders that it votes on the chain. It writes only once. It is not cancelled when the
// node closes, because the engine would take that for a fatal error.
func (r *votedRecord) mark() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.markers == nil || r.marked {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), markerTimeout)
	defer cancel()
	if err := r.markers.Add(ctx, r.markerName()); err != nil {
		return err
	}
	r.marked = true
	return nil
}

func parseVoted(raw []byte) (heights map[string]uint64, _ error) {
	if err := json.Unmarshal(raw, &heights); err != nil {
		return nil, err
	}
	if heights == nil {
		return nil, errors.New("it is not an object")
	}
	return heights, nil
}

// read reports whether the key has voted on the chain, and a height that the chain had reached.
func (r *votedRecord) read() (height uint64, voted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	height, voted = r.heights[r.entry]
	return height, voted || r.marked
}

// write durably records that the key votes on a chain that has reached the given height.
func (r *votedRecord) write(height uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if old, voted := r.heights[r.entry]; r.file == "" || voted && old >= height {
		return nil
	}
	next := maps.Clone(r.heights)
	next[r.entry] = height
	raw, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := durable.Replace(r.file, append(raw, '\n')); err != nil {
		return err
	}
	r.heights = next
	return nil
}

// history returns what the node knows about its key's votes, apart from the vote log.
func (n *Node) history() consensus.History {
	height, voted := n.voted.read()
	return consensus.History{
		Voted: voted, Height: height, Fetched: n.chain.Height() - n.startHeight,
		Record: func() error {
			if err := n.voted.mark(); err != nil {
				return err
			}
			return n.voted.write(n.chain.Height())
		},
	}
}

// restored reports whether a restore may have lost votes of the key on this chain. The time in a genesis is its
// creator's choice, so it is believed only if it has passed, and if the restore has left no block.
func (n *Node) restored() bool {
	if !n.cfg.Restored || n.cfg.RestoredAt.IsZero() || n.startHeight > 0 {
		return n.cfg.Restored
	}
	genesis, err := n.chain.Block(0)
	if err != nil {
		return true
	}
	var h ledgerv1.Header
	if proto.Unmarshal(genesis.GetBlock().GetHeader(), &h) != nil {
		return true
	}
	created := time.UnixMicro(h.TimeUs)
	return !created.After(n.cfg.RestoredAt) || created.After(time.Now())
}

// updateVoted raises the recorded height. It runs once per heartbeat and at the end, not for every block: the vote
// log is exact, and the height only keeps an operator's mistake from overriding the wait for lost blocks.
func (n *Node) updateVoted() {
	if _, voted := n.voted.read(); !voted {
		return
	}
	if err := n.voted.write(n.chain.Height()); err != nil {
		n.log.Warn("cannot record the height up to which this key has voted", "error", err)
	}
}
