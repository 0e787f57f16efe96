package openwork

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A checkpoint file has this layout:
//
//	magic     8 bytes, including the version
//	anchor    the last applied event: revision and position (8 bytes each, big-endian), ID (16 bytes)
//	entries   kind (1 byte), position (uvarint), length (uvarint), data; kind 0 ends the list
//	checksum  CRC-32C of all preceding bytes (4 bytes, big-endian)
//
// Entries of one kind are sorted by position. The kinds are s (the last event's stream), j and p
// (the ID of an open job or pipeline), c (the IDs of an open job and its pipeline, separated by a
// space), m (a ModuleAdmitted fact), o (the name of a pool), u (the SHA-256 of a module that a
// job without a pool has used), r (the ID of a job with an undelivered correction), and b and w
// (the ID of a worker that is banned or was caught).
const (
	checkpointMagic = "shardyw4"
	headLen         = len(checkpointMagic) + 8 + 8 + 16
	sumLen          = 4

	maxCheckpoint = 2 << 30 // maximum file size in bytes
	maxEntry      = 4 << 20 // maximum entry size in bytes; larger than any append
)

// previousMagics mark the formats that lack some kinds of entry, so that only their anchor is of use.
var previousMagics = []string{"shardyw2", "shardyw3"}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrCheckpoint means that a checkpoint file is corrupt or has an unsupported version.
var ErrCheckpoint = errors.New("malformed checkpoint")

var (
	errOtherLog = errors.New("checkpoint belongs to a different log")
	errPrevious = errors.New("an earlier release wrote the checkpoint")
)

// snapshot holds the contents of a checkpoint. It shares its rows with the projection, which is
// safe because rows are replaced and never modified.
type snapshot struct {
	anchor    anchor
	jobs      []entryOf[struct{}]
	chunks    []entryOf[string]
	pipelines []entryOf[struct{}]
	modules   []entryOf[*eventv1.ModuleAdmitted]

	pools, unrestricted, corrected, banned, caught []entryOf[struct{}]
}

type entryOf[T any] struct {
	id string
	at uint64
	v  T
}

func rowsOf[T any](t *table[T]) []entryOf[T] {
	all := make([]entryOf[T], 0, len(t.rows))
	t.oldest(func(id string, at uint64, v T) bool {
		all = append(all, entryOf[T]{id, at, v})
		return true
	})
	return all
}

// snapshot captures the current state. The caller must hold w.mu.
func (w *Work) snapshot() *snapshot {
	return &snapshot{
		anchor: w.anchor, jobs: rowsOf(&w.jobs), chunks: rowsOf(&w.chunks), pipelines: rowsOf(&w.pipelines), modules: rowsOf(&w.modules),
		pools: rowsOf(&w.pools), unrestricted: rowsOf(&w.unrestricted),
		corrected: rowsOf(&w.corrected), banned: rowsOf(&w.banned), caught: rowsOf(&w.caught),
	}
}

// saveIfDue starts writing a checkpoint in the background if one is due. The caller must hold w.mu.
func (w *Work) saveIfDue() {
	if w.path == "" || w.saving || !w.dirty || time.Since(w.saved) < w.opts.SaveEvery {
		return
	}
	w.saving, w.dirty = true, false
	s := w.snapshot()
	w.saves.Go(func() {
		err := s.write(w.path)
		if err != nil {
			w.opts.Logger.Warn("cannot write the open-work checkpoint", "error", err)
		}
		w.mu.Lock()
		w.saving, w.saved = false, time.Now()
		w.dirty = w.dirty || err != nil
		w.mu.Unlock()
	})
}

// Save writes a checkpoint if anything changed since the last one.
func (w *Work) Save() error {
	w.mu.Lock()
	if w.path == "" || !w.dirty {
		w.mu.Unlock()
		return nil
	}
	w.dirty = false
	s := w.snapshot()
	w.mu.Unlock()
	w.saves.Wait()
	err := s.write(w.path)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.saved = time.Now()
	if err != nil {
		w.dirty = true
		return fmt.Errorf("open work: %w", err)
	}
	return nil
}

// write replaces the checkpoint file atomically.
func (s *snapshot) write(path string) error {
	data, err := s.encode()
	if err != nil {
		return err
	}
	return durable.Replace(path, data)
}

func (s *snapshot) encode() ([]byte, error) {
	b := make([]byte, 0, 4096+64*len(s.jobs))
	b = append(b, checkpointMagic...)
	b = binary.BigEndian.AppendUint64(b, s.anchor.rev)
	b = binary.BigEndian.AppendUint64(b, uint64(s.anchor.pos))
	b = append(b, s.anchor.id[:]...)
	b = appendEntry(b, 's', 0, []byte(s.anchor.stream))
	for _, e := range s.jobs {
		b = appendEntry(b, 'j', e.at, []byte(e.id))
	}
	for _, e := range s.chunks {
		b = appendEntry(b, 'c', e.at, []byte(e.id+" "+e.v))
	}
	for _, e := range s.pipelines {
		b = appendEntry(b, 'p', e.at, []byte(e.id))
	}
	for _, e := range s.modules {
		data, err := proto.Marshal(e.v)
		if err != nil {
			return nil, err
		}
		b = appendEntry(b, 'm', e.at, data)
	}
	for _, e := range s.pools {
		b = appendEntry(b, 'o', e.at, []byte(e.id))
	}
	for _, e := range s.unrestricted {
		b = appendEntry(b, 'u', e.at, []byte(e.id))
	}
	for _, e := range s.corrected {
		b = appendEntry(b, 'r', e.at, []byte(e.id))
	}
	for _, e := range s.banned {
		b = appendEntry(b, 'b', e.at, []byte(e.id))
	}
	for _, e := range s.caught {
		b = appendEntry(b, 'w', e.at, []byte(e.id))
	}
	b = append(b, 0)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli)), nil
}

func appendEntry(b []byte, kind byte, at uint64, data []byte) []byte {
	b = append(b, kind)
	b = binary.AppendUvarint(b, at)
	b = binary.AppendUvarint(b, uint64(len(data)))
	return append(b, data...)
}

// OfOtherLog reports whether the checkpoint file at path refers to an event that log does not
// contain. It returns false if the file is missing or corrupt.
func OfOtherLog(ctx context.Context, path string, log projections.StreamReader) (bool, error) {
	w := &Work{path: path}
	w.clear()
	if err := w.readFile(); err != nil && !errors.Is(err, errPrevious) || w.anchor.stream == "" {
		return false, nil
	}
	for r, err := range log.Read(ctx, w.anchor.stream, events.Span{From: w.anchor.rev, Limit: 1}) {
		if errors.Is(err, events.ErrNotFound) {
			break
		}
		return err == nil && r.ID != w.anchor.id, err
	}
	return true, nil
}

// load reads the checkpoint file and verifies that it belongs to log.
func (w *Work) load(ctx context.Context, log projections.StreamReader) error {
	if err := w.readFile(); err != nil {
		return err
	}
	return w.anchor.check(ctx, log)
}

func (w *Work) readFile() error {
	f, err := os.Open(w.path)
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxCheckpoint+1))
	if err != nil {
		return err
	}
	if len(data) > maxCheckpoint {
		return fmt.Errorf("%w: too large", ErrCheckpoint)
	}
	return w.decode(data)
}

// check verifies that log contains the anchor's event at the recorded revision and position.
func (a anchor) check(ctx context.Context, log projections.StreamReader) error {
	for r, err := range log.Read(ctx, a.stream, events.Span{From: a.rev, Limit: 1}) {
		if err != nil {
			return fmt.Errorf("%w: %w", errOtherLog, err)
		}
		if r.Rev == a.rev && r.Pos == a.pos && r.ID == a.id {
			return nil
		}
	}
	return errOtherLog
}

// decode loads a checkpoint into an empty projection.
func (w *Work) decode(data []byte) error {
	magic := string(data[:min(len(data), len(checkpointMagic))])
	if len(data) < headLen+1+sumLen || magic != checkpointMagic && !slices.Contains(previousMagics, magic) {
		return fmt.Errorf("%w: unknown format or version", ErrCheckpoint)
	}
	body, sum := data[:len(data)-sumLen], binary.BigEndian.Uint32(data[len(data)-sumLen:])
	if crc32.Checksum(body, castagnoli) != sum {
		return fmt.Errorf("%w: checksum mismatch", ErrCheckpoint)
	}
	head := body[len(checkpointMagic):]
	w.anchor = anchor{rev: binary.BigEndian.Uint64(head), pos: events.Position(binary.BigEndian.Uint64(head[8:])), id: events.ID(head[16:32])}
	w.at = w.anchor.pos // the events after the anchor did not match the filter, and are scanned again
	r := bytes.NewReader(body[headLen:])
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
		// One fact can reopen several chunks, so their entries may share a position.
		if at != 0 && (at < last[kind] || at == last[kind] && kind != 'c') {
			return fmt.Errorf("%w: entries out of order", ErrCheckpoint)
		}
		last[kind] = at
		if err := w.decodeEntry(kind, at, entry); err != nil {
			return err
		}
	}
	if r.Len() > 0 {
		return fmt.Errorf("%w: data after the end marker", ErrCheckpoint)
	}
	if magic != checkpointMagic {
		return errPrevious
	}
	return nil
}

func (w *Work) decodeEntry(kind byte, at uint64, b []byte) error {
	if kind == 's' {
		w.anchor.stream = string(b)
		return nil
	}
	if at == 0 {
		return fmt.Errorf("%w: entry without a position", ErrCheckpoint)
	}
	switch kind {
	case 'j':
		return addUnique(&w.jobs, string(b), at, struct{}{})
	case 'c':
		job, pipeline, ok := strings.Cut(string(b), " ")
		if !ok {
			return fmt.Errorf("%w: the entry for job %q has no pipeline", ErrCheckpoint, job)
		}
		return addUnique(&w.chunks, job, at, pipeline)
	case 'p':
		return addUnique(&w.pipelines, string(b), at, struct{}{})
	case 'o':
		return addUnique(&w.pools, string(b), at, struct{}{})
	case 'u':
		return addUnique(&w.unrestricted, string(b), at, struct{}{})
	case 'r':
		return addUnique(&w.corrected, string(b), at, struct{}{})
	case 'b':
		return addUnique(&w.banned, string(b), at, struct{}{})
	case 'w':
		return addUnique(&w.caught, string(b), at, struct{}{})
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
