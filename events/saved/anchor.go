package saved

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/logread"
)

// Config describes one piece of saved state. All fields but Path and Base are required.
type Config struct {
	// Path is the file of a snapshot, or the directory of a table. If it is empty, nothing is saved.
	Path string
	// Format MUST change whenever the same events would lead to other bytes, so that the state is derived again.
	Format string
	// Base is the name of a snapshot's state in the base of a log from which history was dropped. That state cannot be
	// derived again, so the owner MUST keep reading every format that a release has put into a base.
	Base   string
	Log    logread.StreamReader
	Logger *slog.Logger
}

func (c Config) warnUnusable(err error) {
	c.Logger.Warn("cannot use a saved index; rebuilding it from the event log", "path", c.Path, "error", err)
}

func (c Config) warnUnsaved(err error) {
	c.Logger.Warn("cannot save an index; the next start reads more of the event log", "path", c.Path, "error", err)
}

// An Anchor identifies the last event that some state reflects. The zero Anchor precedes all events.
type Anchor struct {
	events.Bookmark
	Pos events.Position
}

// AnchorOf returns the anchor of a record.
func AnchorOf(r *events.Record) Anchor {
	return Anchor{Bookmark: r.Bookmark(r.Stream, r.Rev), Pos: r.Pos}
}

// WithAnchors returns a filter for the given types, and for those that a deployment writes even if it runs no job.
// A start reads everything after the anchor, so the anchor must also advance while the state does not change.
func WithAnchors(types ...string) events.Filter {
	return events.Filter{Types: append([]string{"Deployment", "Horizon", "Member", "Worker"}, types...)}
}

var (
	errDamaged  = errors.New("it is damaged, or another release wrote it")
	errOtherLog = errors.New("it belongs to another log, or to a later state of this one, or its last event was dropped")
	errPartial  = errors.New("the process stopped while it applied a large event")
)

// check returns errOtherLog unless the log has the anchor's event at its position.
func (a Anchor) check(ctx context.Context, log logread.StreamReader) error {
	r, found, err := logread.Deletable(log, a.Stream).At(ctx, a.Rev)
	if err != nil {
		return err
	}
	if !found || AnchorOf(&r) != a {
		return errOtherLog
	}
	return nil
}

// A header is saved with the state, as one line of JSON.
type header struct {
	Format string
	Anchor Anchor
	Saves  uint64 `json:",omitempty"` // the number of times that a table has been saved
}

// partialFormat is the format of a table that reflects only a part of the event after its anchor. No release uses it.
const partialFormat = "partial"

func (h header) encode() []byte {
	data, _ := json.Marshal(h) // Strings and numbers can always be encoded.
	return append(data, '\n')
}

func parseHeader(data []byte) (header, error) {
	var h header
	if json.Unmarshal(data, &h) != nil || events.CheckStream(h.Anchor.Stream) != nil {
		return header{}, errDamaged
	}
	return h, nil
}

func (h header) checkFormat(want string) error {
	if h.Format == partialFormat {
		return errPartial
	}
	if h.Format != want {
		return fmt.Errorf("it has the format %q, but this release uses %q", h.Format, want)
	}
	return nil
}
