package openwork

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/events/saved"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// checkpointFormat names the following layout. A checkpoint is a list of entries, each with a kind (1 byte), a
// position (uvarint), a length (uvarint) and data. The kind 0 ends the list.
//
// Entries of one kind are sorted by position. The kinds are c (the IDs of an open job and its pipeline, separated by
// a space), m (a ModuleAdmitted fact), and those of [Work.sets].
const checkpointFormat = "open work 5"

// maxEntry is the maximum size of an entry in bytes. It is larger than any append.
const maxEntry = 4 << 20

// ErrCheckpoint means that a checkpoint file is corrupt or has an unsupported version.
var ErrCheckpoint = errors.New("malformed checkpoint")

// sets returns the tables whose entries consist of an ID, by the kind of these entries.
func (w *Work) sets() map[byte]*table[struct{}] {
	return map[byte]*table[struct{}]{
		'j': &w.jobs,
		'p': &w.pipelines,
		'o': &w.pools,
		'u': &w.unrestricted,
		'r': &w.corrected,
		'b': &w.banned,
		'w': &w.caught,
		'f': &w.refuted,
		'h': &w.chains,
		's': &w.segments,
		'i': &w.firstChain,
	}
}

// Save writes a checkpoint if anything changed since the last one.
func (w *Work) Save() error {
	if err := w.file.Save(); err != nil {
		return fmt.Errorf("open work: %w", err)
	}
	return nil
}

func (w *Work) encode() (saved.Anchor, []byte, error) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	b, err := w.encodeEntries(func(at uint64) uint64 { return at })
	return w.anchor, b, err
}

// encodeEntries returns a checkpoint with the positions that a function returns. The caller must hold w.mu or have
// exclusive access to w.
func (w *Work) encodeEntries(position func(uint64) uint64) (b []byte, err error) {
	for kind, set := range w.sets() {
		set.oldest(func(id string, at uint64, _ struct{}) bool {
			b = appendEntry(b, kind, position(at), id)
			return true
		})
	}
	w.chunks.oldest(func(job string, at uint64, pipeline string) bool {
		b = appendEntry(b, 'c', position(at), job+" "+pipeline)
		return true
	})
	w.modules.oldest(func(_ string, at uint64, m *eventv1.ModuleAdmitted) bool {
		var data []byte
		data, err = proto.Marshal(m)
		b = appendEntry(b, 'm', position(at), string(data))
		return err == nil
	})
	return append(b, 0), err
}

func appendEntry(b []byte, kind byte, at uint64, data string) []byte {
	b = append(b, kind)
	b = binary.AppendUvarint(b, at)
	b = binary.AppendUvarint(b, uint64(len(data)))
	return append(b, data...)
}

// decode replaces the state by that of a checkpoint.
func (w *Work) decode(body []byte) error {
	w.clear()
	sets := w.sets()
	r := bytes.NewReader(body)
	last := map[byte]uint64{}
	for {
		kind, err := r.ReadByte()
		if err != nil {
			return fmt.Errorf("%w: missing end marker", ErrCheckpoint)
		}
		if kind == 0 {
			break
		}
		at, err1 := binary.ReadUvarint(r)
		n, err2 := binary.ReadUvarint(r)
		if err1 != nil || err2 != nil || n > maxEntry || n > uint64(r.Len()) {
			return fmt.Errorf("%w: truncated or oversized entry", ErrCheckpoint)
		}
		entry := body[len(body)-r.Len():][:n]
		if _, err := r.Seek(int64(n), io.SeekCurrent); err != nil {
			return fmt.Errorf("%w: %w", ErrCheckpoint, err)
		}
		// One fact can reopen several chunks or refute several workers, so their entries may share a position.
		if at != 0 && (at < last[kind] || at == last[kind] && kind != 'c' && kind != 'f') {
			return fmt.Errorf("%w: entries out of order", ErrCheckpoint)
		}
		last[kind] = at
		if err := w.decodeEntry(sets[kind], kind, at, entry); err != nil {
			return err
		}
	}
	if r.Len() > 0 {
		return fmt.Errorf("%w: data after the end marker", ErrCheckpoint)
	}
	return nil
}

// decodeEntry adds an entry. set is its table if that is one of the sets, and otherwise nil.
func (w *Work) decodeEntry(set *table[struct{}], kind byte, at uint64, b []byte) error {
	if at == 0 {
		return fmt.Errorf("%w: entry without a position", ErrCheckpoint)
	}
	if set != nil {
		return addUnique(set, string(b), at, struct{}{})
	}
	switch kind {
	case 'c':
		job, pipeline, ok := strings.Cut(string(b), " ")
		if !ok {
			return fmt.Errorf("%w: the entry for job %q has no pipeline", ErrCheckpoint, job)
		}
		return addUnique(&w.chunks, job, at, pipeline)
	case 'm':
		m := new(eventv1.ModuleAdmitted)
		if err := proto.Unmarshal(b, m); err != nil {
			return fmt.Errorf("%w: %w", ErrCheckpoint, err)
		}
		return addUnique(&w.modules, hex.EncodeToString(m.GetName()), at, m)
	}
	return fmt.Errorf("%w: unknown entry kind %q", ErrCheckpoint, kind)
}

func addUnique[T any](t *table[T], id string, at uint64, v T) error {
	if _, twice := t.get(id); twice {
		return fmt.Errorf("%w: duplicate entry %q", ErrCheckpoint, id)
	}
	t.add(id, at, v)
	return nil
}

// BaseName is the name of the projection's state in the base of a log.
const BaseName = "open work"

// MapPositions returns a state of a log's base with other positions. The function must keep their order.
func MapPositions(state logread.State, to func(events.Position) events.Position) (logread.State, error) {
	if state.Format != checkpointFormat {
		return state, fmt.Errorf("%w: it has the format %q, but this release uses %q", ErrCheckpoint, state.Format, checkpointFormat)
	}
	w := new(Work)
	if err := w.decode(state.Data); err != nil {
		return state, err
	}
	var err error
	state.Data, err = w.encodeEntries(func(at uint64) uint64 { return uint64(to(events.Position(at))) })
	return state, err
}
