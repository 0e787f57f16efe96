package chain

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger"
	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/durable"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

// Limits on the result of [Chain.Changes].
const (
	MaxChanges      = 64
	MaxChangesBytes = 1 << 20 // total size; the first change is returned regardless
)

const (
	changesMagic      = "shardy validators 1\n" // followed by the genesis hash
	changesHeaderSize = len(changesMagic) + 32
)

// changes is the append-only file of proofs of validator set changes. It has one writer and any
// number of readers. A change is written before the block that made it. If that block is missing
// after a crash, Open removes the change from the file.
type changes struct {
	file *os.File

	mu   sync.RWMutex // guards the fields below
	all  []change     // in ascending order of height
	size int64
}

// change is the index entry for one proof in the file.
type change struct {
	height   uint64 // height of the block that changed the set
	from, to uint64 // set versions before and after; a block may hold several changes
	at       int64
	size     int
}

// openChanges opens or creates the file and indexes it up to the first torn record. It truncates
// the remainder and returns its size as lost; replaying the blocks restores those changes.
func openChanges(path string, genesis ledgerHash) (_ *changes, lost int64, err error) {
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := durable.Replace(path, []byte(changesMagic), genesis[:]); err != nil {
			return nil, 0, err
		}
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, 0, err
	}
	s := &changes{file: f}
	if lost, err = s.load(genesis); err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return s, lost, nil
}

func (s *changes) load(genesis ledgerHash) (lost int64, err error) {
	info, err := s.file.Stat()
	if err != nil {
		return 0, err
	}
	r := bufio.NewReaderSize(s.file, 64<<10)
	head := make([]byte, changesHeaderSize)
	switch _, err := io.ReadFull(r, head); {
	case err != nil || string(head[:len(changesMagic)]) != changesMagic:
		return 0, fmt.Errorf("%w: the validators file has an invalid header", ErrDamaged)
	case ledgerHash(head[len(changesMagic):]) != genesis:
		return 0, fmt.Errorf("%w: the validators file belongs to another chain", ErrGenesis)
	}
	if s.all, s.size, err = scanChanges(r, int64(changesHeaderSize), info.Size()); err != nil {
		return 0, err
	}
	if s.size == info.Size() {
		return 0, nil
	}
	return info.Size() - s.size, cutTail(s.file, int(s.size))
}

// scanChanges reads records as long as they are intact and ascending, and returns them with the
// offset at which they end.
func scanChanges(r io.Reader, at, size int64) (all []change, end int64, err error) {
	var last change
	for size-at >= recordHeaderSize {
		b := make([]byte, recordHeaderSize)
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, 0, err
		}
		length := int64(binary.BigEndian.Uint32(b))
		if length > min(maxBody, size-at-recordHeaderSize) {
			break
		}
		b = slices.Grow(b, int(length))[:recordHeaderSize+int(length)]
		if _, err := io.ReadFull(r, b[recordHeaderSize:]); err != nil {
			return nil, 0, err
		}
		c, _, err := cutChange(b)
		if err != nil || c.height <= last.height || c.from < max(last.to, 1) {
			break
		}
		c.at = at
		all, last, at = append(all, c), c, at+int64(c.size)
	}
	return all, at, nil
}

// cutChange decodes the change record at the front of b. Its body holds the versions of the
// validator set before and after the change, followed by the encoded proof.
func cutChange(b []byte) (c change, proof []byte, err error) {
	r, err := cutRecord(b)
	if err != nil {
		return change{}, nil, err
	}
	from, n := binary.Uvarint(r.body)
	to, m := binary.Uvarint(r.body[max(n, 0):])
	if n <= 0 || m <= 0 || from >= to {
		return change{}, nil, errTorn
	}
	return change{height: r.height, from: from, to: to, size: r.size}, r.body[n+m:], nil
}

// provenChange is a validator set change together with its proof.
type provenChange struct {
	change
	proof *ledgerv1.ValidatorsProof
}

// validatorChangeOf returns the change that v's block made to the preceding validator set, before.
// It returns false if the block left the set unchanged.
func validatorChangeOf(before *ledgerv1.ValidatorSet, v view) (provenChange, bool, error) {
	after := v.state.Validators()
	if after.GetVersion() <= before.GetVersion() {
		return provenChange{}, false, nil
	}
	certificate, err := deterministic.Marshal(v.block.Certificate)
	if err != nil {
		return provenChange{}, false, fmt.Errorf("encode certificate: %w", err)
	}
	return provenChange{
		change{height: v.state.Height(), from: before.GetVersion(), to: after.GetVersion()},
		&ledgerv1.ValidatorsProof{Header: v.block.Block.Header, Certificate: certificate, Proof: v.state.Prove(seal.ValidatorsKey())},
	}, true, nil
}

// append writes and syncs changes. After an error, nothing may be appended until the chain is
// reopened.
func (s *changes) append(added []provenChange) error {
	if len(added) == 0 {
		return nil
	}
	var b []byte
	for i := range added {
		m := &added[i]
		encoded, err := deterministic.Marshal(m.proof)
		if err != nil {
			return err
		}
		at := len(b)
		b = append(b, make([]byte, recordHeaderSize)...)
		b = binary.AppendUvarint(binary.AppendUvarint(b, m.from), m.to)
		b = append(b, encoded...)
		m.at, m.size = s.size+int64(at), len(b)-at
		writeRecordHeader(b[at:], m.height, 0)
	}
	if _, err := s.file.WriteAt(b, s.size); err != nil {
		return err
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range added {
		s.all = append(s.all, m.change)
	}
	s.size += int64(len(b))
	return nil
}

// truncateFrom removes the changes made at or after height.
func (s *changes) truncateFrom(height uint64) error {
	n := slices.IndexFunc(s.all, func(c change) bool { return c.height >= height })
	if n < 0 {
		return nil
	}
	s.mu.Lock()
	s.size, s.all = s.all[n].at, s.all[:n]
	s.mu.Unlock()
	return cutTail(s.file, int(s.size))
}

// restore appends a change that Open found while replaying blocks, unless the file already has it.
// It first removes any stored changes from that height on.
func (s *changes) restore(m provenChange) error {
	for _, c := range s.all {
		if c.height == m.height && c.from == m.from && c.to == m.to {
			if stored, err := s.read(c); err == nil && bytes.Equal(stored.Header, m.proof.Header) {
				return nil
			}
		}
	}
	if err := s.truncateFrom(m.height); err != nil {
		return err
	}
	return s.append([]provenChange{m})
}

// reachVersion reports whether the changes up to height lead without a gap from the genesis
// validators to version to.
func (s *changes) reachVersion(to uint64, height uint64) bool {
	version := uint64(1)
	for _, c := range s.all {
		if c.height > height || c.from != version {
			break
		}
		version = c.to
	}
	return version == to
}

// after returns the consecutive changes that start at version and were made at or before height, up
// to limit changes and MaxChangesBytes.
func (s *changes) after(version, height uint64, limit int) (found []change, more bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	n, _ := slices.BinarySearchFunc(s.all, version, func(c change, v uint64) int {
		if c.from < v {
			return -1
		}
		return 1
	})
	size := 0
	for _, c := range s.all[n:] {
		if c.height > height || c.from != version {
			return found, false
		}
		if size += c.size; len(found) == limit || len(found) > 0 && size > MaxChangesBytes {
			return found, true
		}
		found, version = append(found, c), c.to
	}
	return found, false
}

func (s *changes) read(c change) (*ledgerv1.ValidatorsProof, error) {
	b := make([]byte, c.size)
	if _, err := s.file.ReadAt(b, c.at); err != nil {
		if errors.Is(err, os.ErrClosed) {
			return nil, ErrClosed
		}
		return nil, fmt.Errorf("%w: proof of validator set version %d: %w", ErrDamaged, c.to, err)
	}
	_, encoded, err := cutChange(b)
	p := new(ledgerv1.ValidatorsProof)
	if err != nil || proto.Unmarshal(encoded, p) != nil {
		return nil, fmt.Errorf("%w: proof of validator set version %d", ErrDamaged, c.to)
	}
	return p, nil
}

// Changes returns the proofs that lead from validator set version after (genesis has version 1) to
// the current set. There is one proof for each block that changed the set, in order and without a
// gap, each certified by the preceding set; see light.Client.Follow. Proofs are never pruned.
//
// It returns at most limit proofs and MaxChangesBytes, and more reports whether others follow. A
// limit outside 1 to MaxChanges means MaxChanges. It returns ErrPruned if no stored change starts
// at that version, because the chain skipped it by installing a trusted snapshot or because the
// version existed only within a block.
func (c *Chain) Changes(after uint64, limit int) (_ []*ledgerv1.ValidatorsProof, more bool, err error) {
	if limit < 1 || limit > MaxChanges {
		limit = MaxChanges
	}
	state := c.State() // Read the state first, so that all changes up to its height are already stored.
	after = max(after, 1)
	found, more := c.changes.after(after, state.Height(), limit)
	if len(found) == 0 && after < state.Validators().GetVersion() {
		return nil, false, fmt.Errorf("%w: validator set changes after version %d", ErrPruned, after)
	}
	proofs := make([]*ledgerv1.ValidatorsProof, len(found))
	for i, at := range found {
		if proofs[i], err = c.changes.read(at); err != nil {
			return nil, false, err
		}
	}
	return proofs, more, nil
}

// storeChanges writes the validator set changes that the blocks in views made. before is the state
// that precedes the first of these blocks.
func (c *Chain) storeChanges(before ledger.State, views []view) error {
	var all []provenChange
	for _, v := range views {
		m, ok, err := validatorChangeOf(before.Validators(), v)
		if err != nil {
			return err
		}
		if ok {
			all = append(all, m)
		}
		before = v.state
	}
	return c.changes.append(all)
}
