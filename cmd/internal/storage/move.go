package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// MoveState is the type of an event in events.MoveStream. The last one says whether an orchestrator may
// use the log. The types begin with "$", so the events are neither facts nor leaves, and are not copied.
type MoveState string

// A move writes Arriving to its target, then Left to its source, and then Arrived to its target, so
// that at most one of the two logs is usable at any time.
const (
	NeverMoved MoveState = ""
	Arriving   MoveState = "$ShardyArriving"
	Left       MoveState = "$ShardyLeft"
	Arrived    MoveState = "$ShardyArrived"
)

// A Move is the last record of a move in a log.
type Move struct {
	ID      string `json:"id"`      // the same in the source and the target
	History string `json:"history"` // identifies the deployment by its first event
	Other   string `json:"other"`   // the name of the other log, without credentials
	// Backup identifies the backup if the events come from one. Other is then the name of its source.
	Backup string `json:"backup,omitempty"`

	State MoveState       `json:"-"`
	Pos   events.Position `json:"-"`
	next  uint64          // the revision of the stream's next event
}

// Usable reports whether an orchestrator may use the log.
func (m Move) Usable() bool { return m.State == NeverMoved || m.State == Arrived }

// LastMove returns the last record of a move in a log, or the zero Move.
func LastMove(ctx context.Context, log events.Log) (Move, error) {
	r, found, err := logread.Optional(log, events.MoveStream).Last(ctx)
	if !found {
		return Move{}, err
	}
	m := Move{State: MoveState(r.Type), Pos: r.Pos, next: r.Rev + 1}
	if json.Unmarshal(r.Data, &m) != nil || m.ID == "" || m.State != Arriving && m.State != Left && m.State != Arrived {
		return Move{}, fmt.Errorf("%w: revision %d of the stream %s does not describe a move",
			events.ErrMalformed, r.Rev, events.MoveStream)
	}
	return m, nil
}

// Then appends next to the log whose last move is m, and returns it as the new last move. A call
// that has failed may be repeated.
func (m Move) Then(ctx context.Context, log events.Log, next Move) (Move, error) {
	want := events.Absent
	if m.next > 0 {
		want = events.At(m.next - 1)
	}
	data, _ := json.Marshal(next) // cannot fail
	id := events.NewCommandID(data, []byte(next.State), strconv.AppendUint(nil, m.next, 10)).Event(0)
	at, err := log.Append(ctx, events.MoveStream, want, events.Draft{
		ID:   id,
		Type: string(next.State),
		JSON: true,
		Data: data,
	})
	if err != nil {
		return m, fmt.Errorf("record the move: %w", err)
	}
	next.Pos = at.Pos
	next.next = at.Rev + 1
	return next, nil
}

// NewMoveID returns a random value for Move.ID.
func NewMoveID() string { return newID().String() }

// Refusal returns an ErrMismatch that says what to do, unless the log is usable.
func (m Move) Refusal() error {
	switch m.State {
	case Arriving:
		if m.Backup != "" {
			return fmt.Errorf("%w: the log is an unfinished restore of %q. Run the same `shardy restore` again to finish it",
				ErrMismatch, m.Other)
		}
		return fmt.Errorf("%w: the log is an unfinished copy of %q. Run the same `shardy log copy` again to finish it",
			ErrMismatch, m.Other)
	case Left:
		return fmt.Errorf("%w: the deployment has moved from this log to %q. Use that log (--log selects a remote one), or move back "+
			"with `shardy log copy`. Only if that log is lost, `shardy log adopt --reclaim` returns to this one, without the events since the move", ErrMismatch, m.Other)
	}
	return nil
}

// RefuseMoved returns an ErrMismatch if the log is an unfinished copy, or the deployment has left it.
func RefuseMoved(ctx context.Context, log events.Log) error {
	m, err := LastMove(ctx, log)
	if err != nil {
		return fmt.Errorf("deployment identity: %w", err)
	}
	return m.Refusal()
}

// CheckReclaim returns an ErrMismatch unless the deployment can return to the log whose last move is
// m. It can return to a log that it has left, even if a copy back to that log was interrupted, because
// the log then has the beginning of the history and its content.
func (m Move) CheckReclaim(ctx context.Context, log events.Log) error {
	if m.State != Arriving {
		return nil
	}
	for r, err := range log.ReadAll(ctx, 0, events.Filter{}) {
		switch {
		case err != nil:
			return err
		case r.Pos >= m.Pos:
			return m.Refusal()
		case rooms.Owns(r.Stream):
			_, err := m.restOfDecision(ctx, log)
			return err
		}
	}
	return m.Refusal()
}

// Reclaim makes the log whose last move is m usable again, and abandons the log m.Other. The caller
// has called CheckReclaim and CompleteDecision.
func (m Move) Reclaim(ctx context.Context, log events.Log) error {
	_, err := m.Then(ctx, log, Move{ID: NewMoveID(), History: m.History, Other: m.Other, State: Arrived})
	return err
}

// ReadModelFile is the name of the read model's database in a data directory.
const ReadModelFile = "readmodel.db"

// moveFile holds the ID of the move after which the projections in a data directory were built.
const moveFile = "deployment-move"

// FollowMove deletes the read model and the saved indexes from a data directory that has
// not been used since the move m, because they hold positions of the previous log. Their own checks
// compare only one position, which can be the same in both logs by chance.
func FollowMove(dir string, m Move) error {
	if dir == "" || m.State != Arrived {
		return nil
	}
	name := filepath.Join(dir, moveFile)
	if seen, err := written.File(name, MaxFileBytes); string(seen) == m.ID || err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	indexes := []string{OpenWorkFile, UsageFile, ContributionsFile, HoldingsDir, retentionFile}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		if slices.Contains(indexes, e.Name()) || strings.HasPrefix(e.Name(), ReadModelFile) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
	if err = errors.Join(err, durable.SyncDir(dir)); err != nil {
		return err
	}
	return durable.Replace(name, []byte(m.ID))
}
