package logread

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// baseRecordBytes is the size of the records into which the states of a base are divided.
const baseRecordBytes = 512 << 10

// Horizon returns the description of a log's latest drop, or nil if nothing was dropped from it.
func Horizon(ctx context.Context, log StreamReader) (*eventv1.HistoryBase, error) {
	r, found, err := Optional(log, events.BaseStream).First(ctx)
	if err != nil || !found {
		return nil, err
	}
	return parseBase(r.Data)
}

func parseBase(data []byte) (*eventv1.HistoryBase, error) {
	base := new(eventv1.HistoryBase)
	if err := proto.Unmarshal(data, base); err != nil {
		return nil, fmt.Errorf("%w: the base of the history: %w", events.ErrCorrupt, err)
	}
	return base, nil
}

// A State is the encoded state of a projection at the horizon.
type State struct {
	Name, Format string
	Data         []byte
}

// ReadBase is like Horizon, but also returns the states. It fails with events.ErrDropped if a drop replaces them meanwhile.
func ReadBase(ctx context.Context, log StreamReader) (base *eventv1.HistoryBase, states []State, err error) {
	var records [][]byte
	for r, err := range Optional(log, events.BaseStream).Records(ctx, events.Span{}) {
		if err != nil {
			return nil, nil, err
		}
		records = append(records, r.Data)
	}
	base, states, err = DecodeBase(records)
	if err != nil && base != nil {
		return nil, nil, explainMismatch(ctx, log, base, err)
	}
	return base, states, err
}

// DecodeBase is the inverse of EncodeBase. It returns nil for no records. If only a state is corrupt, it returns the
// base together with the error.
func DecodeBase(records [][]byte) (base *eventv1.HistoryBase, states []State, err error) {
	if len(records) == 0 {
		return nil, nil, nil
	}
	base, err = parseBase(records[0])
	if err != nil {
		return nil, nil, err
	}
	data := slices.Concat(records[1:]...)
	for _, s := range base.GetStates() {
		n := min(s.Size, uint64(len(data)))
		sum := sha256.Sum256(data[:n])
		if !bytes.Equal(sum[:], s.Sha256) {
			return base, nil, fmt.Errorf("%w: the state %q in the base of the history does not match its checksum", events.ErrCorrupt, s.Name)
		}
		states = append(states, State{Name: s.Name, Format: s.Format, Data: data[:n:n]})
		data = data[n:]
	}
	return base, states, nil
}

func explainMismatch(ctx context.Context, log StreamReader, base *eventv1.HistoryBase, mismatch error) error {
	latest, err := Horizon(ctx, log)
	if err != nil {
		return err
	}
	if latest.GetNumber() != base.Number {
		return events.ErrDropped
	}
	return mismatch
}

// EncodeBase returns the value for events.Drop.Base. It ignores base.States.
func EncodeBase(base *eventv1.HistoryBase, states []State) ([][]byte, error) {
	base = proto.CloneOf(base)
	base.States = nil
	var data []byte
	for _, s := range states {
		sum := sha256.Sum256(s.Data)
		base.States = append(base.States, &eventv1.BaseState{Name: s.Name, Format: s.Format, Size: uint64(len(s.Data)), Sha256: sum[:]})
		data = append(data, s.Data...)
	}
	first, err := proto.Marshal(base)
	return slices.AppendSeq([][]byte{first}, slices.Chunk(data, baseRecordBytes)), err
}

// Drops is the number of drops that a reader of the whole log knows to precede everything that it has read.
//
// A reader that began before a drop may have seen the first events of a job whose last ones are now in a gap. It
// notices that by the gap's number, and must start again. A reader that continues from a saved position does not know
// when it began, and uses the zero Drops, which accepts no gap.
type Drops uint64

// DropsBefore returns the Drops of a reader that is about to read after a position.
func DropsBefore(ctx context.Context, log StreamReader, after events.Position) (Drops, error) {
	if after > 0 {
		return 0, nil
	}
	base, err := Horizon(ctx, log)
	return Drops(base.GetNumber()), err
}

// Check returns events.ErrDropped if r is the gap of a later drop.
func (d Drops) Check(r *events.Record) error {
	if r.IsGap() && r.Rev > uint64(d) {
		return events.ErrDropped
	}
	return nil
}

// CheckKept returns events.ErrDropped if a drop has removed a record that Read has yielded.
//
// A reader that takes a stream in pages calls it after each page, with a record that it had read before. The page could
// otherwise leave out a truncated part, or belong to a stream that has begun again.
func CheckKept(ctx context.Context, log StreamReader, r *events.Record) error {
	now, found, err := Deletable(log, r.Stream).At(ctx, r.Rev)
	if err != nil || found && now.ID == r.ID && now.Pos == r.Pos {
		return err
	}
	base, err := Horizon(ctx, log)
	if err == nil && base != nil && uint64(r.Pos) <= base.Position {
		return events.ErrDropped
	}
	return err
}
