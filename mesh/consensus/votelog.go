package consensus

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"sync"

	typespb "github.com/cometbft/cometbft/proto/tendermint/types"
	"github.com/cometbft/cometbft/types"

	"github.com/shardy-network/orchestrator/events/durable"
)

// The vote log keeps a validator from contradicting itself after a crash. Its files are:
//
//	signed            the last step in which this key signed; replaced before a signature is released
//	hHEIGHT/wal*      CometBFT's WAL of the height that is being decided; synced before each signature
//	hHEIGHT/decision  the decided block with its commit; written before the Vote is signed
//	*.wal             the log of releases that used SmartBFT; removed when the upgrade is complete
//
// The directory of a height is removed after the chain has stored the block.

var (
	errDamaged  = errors.New("the vote log is damaged")
	errAhead    = errors.New("the vote log is ahead of the chain")
	errConflict = errors.New("the key has already signed something else in this step or a later one")
)

// stepKind is the kind of statement that is signed in a step.
type stepKind uint8

const (
	stepPropose stepKind = iota + 1
	stepPrevote
	stepPrecommit
	stepFinal // the Vote for the decided block
)

// step is an occasion on which a key signs at most one statement.
type step struct {
	Height uint64
	Round  int32
	Kind   stepKind
}

// finalStep returns the step that follows all rounds of a height.
func finalStep(height uint64) step {
	return step{Height: height, Round: math.MaxInt32, Kind: stepFinal}
}

func (s step) compare(o step) int {
	return cmp.Or(cmp.Compare(s.Height, o.Height), cmp.Compare(s.Round, o.Round), cmp.Compare(s.Kind, o.Kind))
}

// signedState describes the last signature. The file "signed" has these fields in big-endian order,
// then the signed vote if the step has one, and then a CRC-32 of all that.
type signedState struct {
	Step     step
	Digest   [sha256.Size]byte // of the signed text
	WALBytes int64             // the length of the WAL on which the signature depends
	Lock     lock
}

// lock is the last block that a key has precommitted at a height. Its zero value means none.
type lock struct {
	Round int32
	Block [sha256.Size]byte // the hash of CometBFT's block
}

// voteLog is an open vote log. It is safe for concurrent use.
type voteLog struct {
	dir string

	mu   sync.Mutex
	last signedState
	vote []byte
}

// voteLogDir returns the directory of the vote log within the engine's directory.
func voteLogDir(dir string) string { return filepath.Join(dir, "votes") }

func signedFile(dir string) string { return filepath.Join(voteLogDir(dir), "signed") }

// HasVoteLog reports whether the engine's directory, Config.Dir, contains a vote log.
func HasVoteLog(dir string) bool {
	_, err := os.Stat(signedFile(dir))
	return err == nil || hasOldVoteLog(dir)
}

func oldVoteFiles(dir string) []string { return filesIn(voteLogDir(dir), "*.wal") }

func hasOldVoteLog(dir string) bool { return len(oldVoteFiles(dir)) > 0 }

// replaceOld removes the old vote log, which covers the blocks up to a height. It records that height first,
// because the key's votes in those blocks would otherwise show that the file "signed" is an old copy.
func (l *voteLog) replaceOld(height uint64) error {
	if err := l.record(finalStep(height), nil, nil); err != nil && !errors.Is(err, errConflict) {
		return err
	}
	for _, name := range oldVoteFiles(l.dir) {
		if err := os.Remove(name); err != nil {
			return err
		}
	}
	return nil
}

// filesIn returns the sorted paths of the entries of dir whose names match a pattern. Unlike
// filepath.Glob, it does not interpret the characters of dir.
func filesIn(dir, pattern string) []string {
	entries, _ := os.ReadDir(dir) // A missing directory has no entries.
	var paths []string
	for _, entry := range entries {
		if ok, _ := filepath.Match(pattern, entry.Name()); ok {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths
}

// openVoteLog opens or creates the vote log of a validator whose chain has the given height.
func openVoteLog(dir string, height uint64) (*voteLog, error) {
	l := &voteLog{dir: dir}
	raw, err := os.ReadFile(signedFile(dir))
	switch {
	case errors.Is(err, os.ErrNotExist):
		if err = errors.Join(makeDir(dir), makeDir(voteLogDir(dir))); err == nil {
			err = l.store(signedState{}, nil)
		}
	case err == nil:
		l.last, l.vote, err = decodeSigned(raw)
	}
	if err != nil {
		return nil, err
	}
	// A Vote without its decision shows that the chain had stored the block, and has lost it since.
	_, err = os.Stat(l.decisionFile(height + 1))
	if l.last.Step.Height > height+1 || l.last.Step == finalStep(height+1) && err != nil {
		return nil, fmt.Errorf("%w: it is at height %d, and the chain at %d", errAhead, l.last.Step.Height, height)
	}
	for _, path := range filesIn(voteLogDir(dir), "h*") {
		if h, err := strconv.ParseUint(filepath.Base(path)[1:], 10, 64); err == nil && h <= height {
			l.discard(h)
		}
	}
	return l, durable.Sweep(voteLogDir(dir))
}

func decodeSigned(raw []byte) (s signedState, vote []byte, err error) {
	end := len(raw) - crc32.Size
	if end < binary.Size(s) || crc32.ChecksumIEEE(raw[:end]) != binary.BigEndian.Uint32(raw[end:]) {
		return s, nil, fmt.Errorf("%w: the file signed has a wrong checksum", errDamaged)
	}
	n, err := binary.Decode(raw, binary.BigEndian, &s)
	return s, raw[n:end], err
}

func (l *voteLog) store(s signedState, vote []byte) error {
	raw, err := binary.Append(nil, binary.BigEndian, s)
	if err != nil {
		return err
	}
	raw = append(raw, vote...)
	if err := durable.Replace(signedFile(l.dir), binary.BigEndian.AppendUint32(raw, crc32.ChecksumIEEE(raw))); err != nil {
		return err
	}
	l.last = s
	l.vote = vote
	return nil
}

// record durably notes that the key signs text in a step. It returns errConflict for an earlier
// step than the last one, and for another text in the same step. If the step is a vote in a round,
// vote is that vote with its signature, and otherwise nil.
func (l *voteLog) record(at step, text []byte, vote *typespb.Vote) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := signedState{Step: at, Digest: sha256.Sum256(text)}
	switch order := at.compare(l.last.Step); {
	case order == 0 && next.Digest == l.last.Digest:
		return nil
	case order <= 0:
		return errConflict
	}
	if at.Kind != stepFinal {
		var err error
		if next.WALBytes, err = walLength(l.heightDir(at.Height)); err != nil {
			return err
		}
	}
	if at.Height == l.last.Step.Height {
		next.Lock = l.last.Lock
	}
	if vote == nil {
		return l.store(next, nil)
	}
	if at.Kind == stepPrecommit && len(vote.BlockID.Hash) == sha256.Size {
		next.Lock = lock{Round: at.Round, Block: [sha256.Size]byte(vote.BlockID.Hash)}
	}
	encoded, err := vote.Marshal()
	if err != nil {
		return err
	}
	return l.store(next, encoded)
}

// signedAt returns the last signature and its vote if they belong to a height, and otherwise zero values.
func (l *voteLog) signedAt(height uint64) (signedState, []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last.Step.Height != height {
		return signedState{}, nil
	}
	return l.last, l.vote
}

// lastVote returns the last signed statement if it is a vote in a round of a height, and otherwise nil.
func (l *voteLog) lastVote(height uint64) (*types.Vote, error) {
	_, raw := l.signedAt(height)
	if len(raw) == 0 {
		return nil, nil
	}
	var v typespb.Vote
	if err := v.Unmarshal(raw); err != nil {
		return nil, fmt.Errorf("%w: %w", errDamaged, err)
	}
	return types.VoteFromProto(&v)
}

func (l *voteLog) heightDir(height uint64) string {
	return filepath.Join(voteLogDir(l.dir), fmt.Sprint("h", height))
}

func (l *voteLog) decisionFile(height uint64) string {
	return filepath.Join(l.heightDir(height), "decision")
}

// prepareWAL returns the name of a height's WAL, which CometBFT can then replay or begin.
func (l *voteLog) prepareWAL(height uint64) (string, error) {
	last, _ := l.signedAt(height)
	if err := makeDir(l.heightDir(height)); err != nil {
		return "", err
	}
	return repairWAL(l.heightDir(height), last.WALBytes)
}

func (l *voteLog) writeDecision(height uint64, encoded []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := makeDir(l.heightDir(height)); err != nil {
		return err
	}
	return durable.Replace(l.decisionFile(height), encoded)
}

// readDecision returns the decision of a height, or nil if there is none yet.
func (l *voteLog) readDecision(height uint64) ([]byte, error) {
	raw, err := os.ReadFile(l.decisionFile(height))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return raw, err
}

// discard removes the records of a height whose block the chain has stored. If that fails, the next
// start tries again.
func (l *voteLog) discard(height uint64) { _ = os.RemoveAll(l.heightDir(height)) }

// makeDir durably creates a directory, unless it exists.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(dir))
}

// moveVoteLogAside renames a damaged vote log, so that it can be inspected and a new one can be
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
