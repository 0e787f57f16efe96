package node

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"sync"

	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/mesh/consensus"
)

// maxVotedBytes limits the size of Config.VotedFile, which has one short entry for each chain.
const maxVotedBytes = 1 << 20

// votedRecord remembers, outside Config.Dir, on which chains a key has voted. Without it, a founder that has lost that
// directory could not be told from one that starts its ledger. Chains are told apart by their IDs, because two votes
// for one ID conflict even if their chains have different genesis files.
type votedRecord struct {
	file  string // empty if nothing is recorded
	entry string // the key in hex, a space and the chain ID

	mu      sync.Mutex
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
	return height, voted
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
		Record: func() error { return n.voted.write(n.chain.Height()) },
	}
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
