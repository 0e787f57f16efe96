package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hyperledger-labs/SmartBFT/pkg/api"
	"github.com/hyperledger-labs/SmartBFT/pkg/wal"
	"github.com/hyperledger-labs/SmartBFT/smartbftprotos"
	"google.golang.org/protobuf/proto"
)

// The vote log records the latest messages that this validator has signed, so that it does not sign
// conflicting ones after a restart.

// anchorBytes is the size of the record with which SmartBFT begins each file. It contains no vote.
const anchorBytes = 16

// firstVoteFile is the file with which SmartBFT begins a new log.
const firstVoteFile = "0000000000000001.wal"

// voteLogDir returns the directory of the vote log within the engine's directory.
func voteLogDir(dir string) string { return filepath.Join(dir, "votes") }

// hasVoteLog reports whether dir contains a vote log.
func hasVoteLog(dir string) bool {
	names, err := filepath.Glob(filepath.Join(voteLogDir(dir), "*.wal"))
	return err == nil && len(names) > 0
}

// openVoteLog opens or creates the vote log and returns its entries since the last truncation. A
// record that was torn by a crash is dropped, which is safe because it was never acknowledged.
func openVoteLog(dir string, log api.Logger) (*wal.WriteAheadLogFile, [][]byte, error) {
	options := wal.DefaultOptions()
	options.BufferSizeBytes = 64 << 10 // allocated for every record
	options.FileSizeBytes = 8 << 20
	if err := truncateTornRecord(voteLogDir(dir)); err != nil {
		return nil, nil, fmt.Errorf("vote log: %w", err)
	}
	w, entries, err := wal.InitializeAndReadAll(log, voteLogDir(dir), options)
	if err != nil {
		return nil, nil, fmt.Errorf("vote log: %w", err)
	}
	return w, entries, nil
}

// truncateTornRecord truncates the last file at the first record that extends beyond the end of the
// file. SmartBFT does the same, but it first allocates the length given in the record's header,
// which can be up to 4 GiB if a crash left garbage there.
func truncateTornRecord(dir string) error {
	names, err := filepath.Glob(filepath.Join(dir, "*.wal"))
	if err != nil || len(names) == 0 {
		return err
	}
	last := names[len(names)-1] // The names are fixed-width numbers, so they sort correctly.
	b, err := os.ReadFile(last)
	if err != nil {
		return err
	}
	// SmartBFT begins a file at every start, and refuses the whole log if a crash has interrupted that. The earlier
	// files have all votes, and there were none before the first. If the only file is empty or a later one, the log may
	// have been emptied in another way, and must count as lost.
	tornAtCreation := filepath.Base(last) == firstVoteFile && len(b) > 0 && len(b) < anchorBytes
	if tornAtCreation || len(b) <= anchorBytes && len(names) > 1 {
		return os.Remove(last)
	}
	const header = 8 // length and checksum; the data is padded to a multiple of 8 bytes
	for at := 0; at+header <= len(b); {
		next := at + header + (int(binary.LittleEndian.Uint32(b[at:]))+7)&^7
		if next > len(b) && at > 0 { // A file without a complete first record is left to SmartBFT.
			return os.Truncate(last, int64(at))
		}
		at = next
	}
	return nil
}

// moveVoteLogAside renames an unreadable vote log, so that it can be inspected and a new one can be
// created.
func moveVoteLogAside(dir string) error {
	for i := 1; i < 1000; i++ {
		target := fmt.Sprintf("%s.bad%d", voteLogDir(dir), i)
		if _, err := os.Lstat(target); errors.Is(err, os.ErrNotExist) {
			return os.Rename(voteLogDir(dir), target)
		}
	}
	return errors.New("too many unreadable vote logs (votes.bad*) have been moved aside")
}

// restorable selects the vote log entries from which SmartBFT can restart on a chain of the given
// height.
//
// SmartBFT reads only the last entry, or the last two if the last is a commit, and treats any other
// order as corruption. However, a view change may be recorded between a proposal and its commit.
// The commit must then be kept, because it may have been sent. A proposal whose height is final is
// dropped, whether the block was agreed on here or pulled.
func restorable(entries [][]byte, height uint64) ([][]byte, error) {
	var proposed, committed []byte // the newest proposal and its commit
	var at uint64
	last := false // whether the last entry is that proposal or commit
	for i, e := range entries {
		m := new(smartbftprotos.SavedMessage)
		if err := proto.Unmarshal(e, m); err != nil || m.GetContent() == nil {
			return nil, fmt.Errorf("vote log: entry %d: %w", i, errUnreadable)
		}
		last = false
		if p := m.GetProposedRecord(); p != nil {
			proposed, committed, at, last = e, nil, p.GetPrePrepare().GetSeq(), true
		}
		if m.GetCommit() != nil {
			committed, last = e, true
		}
	}
	switch {
	case proposed != nil && at > height+1:
		return nil, fmt.Errorf("vote log is at height %d but the chain is at %d: %w", at, height, errAhead)
	case !last:
		return entries, nil
	case proposed == nil:
		return nil, fmt.Errorf("vote log: commit without a proposal: %w", errUnreadable)
	case at <= height:
		return nil, nil
	case committed != nil:
		return [][]byte{proposed, committed}, nil
	}
	return [][]byte{proposed}, nil
}

var (
	errUnreadable = errors.New("unreadable")
	errAhead      = errors.New("blocks are missing")
)
