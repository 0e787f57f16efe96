// Package logcopy moves a deployment from one event log to another.
//
// The target receives the product's events in the source's order, so that it has the same Merkle
// tree. The target itself is the only record of progress: its events are always a prefix of the
// source's, and every append names its expected revision. A copy can therefore be interrupted at any
// point and run again. It takes these steps:
//
//  1. It checks that the target is a prefix of the source, and marks it as unfinished. An
//     orchestrator refuses such a log, but may still use the source.
//  2. It erases deleted content from the target, and copies the other small content and then the events.
//  3. It reads both logs again and compares them, and gives the target the source's checkpoint origin.
//  4. It marks the source as left, and then the target as finished. An orchestrator refuses both
//     logs between these two writes.
//
// No event is ever removed from either log. Large content stays in the bucket, which both logs share.
//
// If history was dropped from the source, the target gets the same gaps and the same base; see sourceBase.
package logcopy

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// ErrRefused means that the logs are in a state in which a copy would be wrong.
var ErrRefused = errors.New("cannot copy the log")

// ErrDiffers means that the comparison after the copy has failed.
var ErrDiffers = errors.New("the copy differs from its source")

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRefused, fmt.Sprintf(format, args...))
}

// A Side is the source or the target of a copy.
type Side struct {
	Log events.Log
	// Name identifies the log in messages, and is stored in the other log. It has no credentials.
	Name string
	// Remote reports that other processes can use the log at the same time.
	Remote bool
}

// Phase names a step of a copy.
type Phase string

// These are the phases, in order.
const (
	Counting         Phase = "counting events"
	Resuming         Phase = "checking the events that the target has"
	CopyingContent   Phase = "copying content"
	CopyingEvents    Phase = "copying events"
	ComparingEvents  Phase = "comparing events"
	ComparingContent Phase = "comparing content"
)

// Config describes a copy. All fields are required.
type Config struct {
	Source, Target Side
	// Dir is the data directory, and Bucket the location of the blob store. They must belong to the
	// same deployment as the source.
	Dir, Bucket string
	// OutageTimeout is how long a log may be unavailable before the copy fails.
	OutageTimeout time.Duration
	// Progress is called often, by one goroutine. The total is 0 if it is unknown.
	Progress func(phase Phase, done, total int64)
	// Unavailable is called at the start of an outage, possibly by several goroutines at once.
	Unavailable func(error)
}

// Result describes a finished copy.
type Result struct {
	Events int64 `json:"events"` // the product's events, which both logs now have, including dropped ones
	Copied int64 `json:"copied"` // the part of Events that this run has written
	// Blobs and BlobBytes count the small content that was compared.
	Blobs     int64 `json:"blobs"`
	BlobBytes int64 `json:"blob_bytes"`
	// DamagedPacks counts the damaged packs in the bucket. No event needs the content that they have lost.
	DamagedPacks int64 `json:"damaged_packs"`
	// These count the events of other applications that the target has and lacks.
	ForeignCopied  int64 `json:"foreign_copied"`
	ForeignSkipped int64 `json:"foreign_skipped"`
	// AlreadyMoved reports that an earlier run had finished. All counts are then zero.
	AlreadyMoved bool `json:"already_moved"`
}

type copier struct {
	Config
	from, to storage.Move // the last moves of the source and the target
	history  string       // see storage.Move
	foreign  map[string]*foreignStream
	erased   projections.Erasures
	base     sourceBase
	horizon  *horizon.Horizon // of the target; nil until a drop is repeated
	// keepsDropped is set if the drops that follow the base are not repeated.
	keepsDropped bool
	result       Result
}

// Run moves the deployment from the source to the target, or continues an interrupted move.
func Run(ctx context.Context, cfg Config) (Result, error) {
	c := &copier{Config: cfg, foreign: map[string]*foreignStream{}}
	err := c.run(ctx)
	return c.result, err
}

func (c *copier) run(ctx context.Context) error {
	if err := c.readMoves(ctx); err != nil || c.result.AlreadyMoved {
		return err
	}
	if err := c.checkSource(ctx); err != nil {
		return err
	}
	if err := c.readBase(ctx); err != nil {
		return err
	}
	if err := c.survey(ctx); err != nil {
		return err
	}
	present, err := c.checkTarget(ctx)
	if err != nil {
		return err
	}
	if c.to.State != storage.Arriving {
		if err := c.mark(ctx, c.Target, &c.to, storage.NewMoveID(), storage.Arriving, c.Source); err != nil {
			return err
		}
	}
	if err := c.readErasures(ctx); err != nil {
		return err
	}
	if err := c.eraseInTarget(ctx); err != nil {
		return fmt.Errorf("apply the deletions to %s: %w", c.Target.Name, err)
	}
	if err := c.copyContent(ctx); err != nil {
		return fmt.Errorf("%s: %w", CopyingContent, err)
	}
	if err := c.copyEvents(ctx, present); err != nil {
		return fmt.Errorf("%s: %w", CopyingEvents, err)
	}
	all, err := c.compareEvents(ctx)
	if err != nil {
		return err
	}
	if err := c.compareContent(ctx); err != nil {
		return err
	}
	if err := c.retry(ctx, func() error { return transparency.CarryOrigin(ctx, c.Source.Log, c.Target.Log) }); err != nil {
		return fmt.Errorf("record the origin of the checkpoints: %w", err)
	}
	return c.switchOver(ctx, all.last)
}

// readMoves reads the state of both logs, and refuses a source that is not the deployment's log.
func (c *copier) readMoves(ctx context.Context) error {
	err := c.retry(ctx, func() (err error) {
		if c.from, err = storage.LastMove(ctx, c.Source.Log); err == nil {
			c.to, err = storage.LastMove(ctx, c.Target.Log)
		}
		return err
	})
	switch {
	case err != nil || c.from.Usable():
		return err
	case c.from.State == storage.Left && c.from.ID == c.to.ID && c.to.State != storage.Left:
		c.result.AlreadyMoved = c.to.State == storage.Arrived
		return nil
	}
	return fmt.Errorf("cannot copy from %s: %w", c.Source.Name, c.from.Refusal())
}

// checkSource verifies that the source belongs to the other stores, and that nothing uses it.
func (c *copier) checkSource(ctx context.Context) (err error) {
	if c.from.State == storage.Left {
		return nil // The run that marked it has checked it, and it has been unusable since.
	}
	bucket, err := c.openStore(ctx, c.Source)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, bucket.Close()) }()
	err = c.retry(ctx, func() error {
		_, err := storage.Stores{Log: c.Source.Log, Dir: c.Dir, Bucket: bucket}.Verify(ctx)
		return err
	})
	if err != nil || !c.Source.Remote {
		return err
	}
	return c.refuseLiveMembers(ctx)
}

// checkTarget returns the prefix of the source that the target has, and refuses any other target.
func (c *copier) checkTarget(ctx context.Context) (prefix, error) {
	remedy := "Use a database without Shardy's streams"
	if !c.Target.Remote {
		remedy = "Move that directory elsewhere, and run the command again"
	}
	if c.to.State == storage.Arriving && c.to.History == c.history {
		if err := c.resumeBase(ctx); err != nil {
			return prefix{}, err
		}
	}
	p, err := c.commonPrefix(ctx, Resuming)
	switch {
	case err != nil:
		return p, err
	case p.inTarget != nil && p.events == 0, c.to.State != storage.NeverMoved && c.to.History != c.history:
		return p, refuse("%s holds another deployment. %s", c.Target.Name, remedy)
	}
	if err := c.checkTargetBase(ctx, p, remedy); err != nil {
		return p, err
	}
	if c.Target.Remote && c.to.Usable() {
		if nodes, err := c.members(ctx, c.Target); err != nil {
			return p, err
		} else if len(nodes) > 0 {
			return p, refuse("%s is in use by the orchestrators %q. Stop them, and check the direction of the copy", c.Target.Name, nodes)
		}
	}
	switch {
	case p.inTarget != nil && p.inSource == nil:
		return p, refuse("%s has all events of the source and later ones, from %s on. Check the direction of the copy", c.Target.Name, name(p.inTarget))
	case p.inTarget != nil:
		return p, refuse("%s holds a different history of this deployment: after %d events it has %s where the source has %s. %s",
			c.Target.Name, p.events, name(p.inTarget), name(p.inSource), remedy)
	}
	return p, c.selectForeign(ctx)
}

// switchOver makes the target the deployment's log. The argument is the source's position of the
// last event that was compared.
func (c *copier) switchOver(ctx context.Context, last events.Position) error {
	if c.from.State != storage.Left {
		if err := c.mark(ctx, c.Source, &c.from, c.to.ID, storage.Left, c.Target); err != nil {
			return err
		}
	}
	// An orchestrator looks for the mark after it has joined the members, so either it sees the mark
	// or this read sees its event.
	for _, err := range c.ownEvents(ctx, c.Source, last) {
		if err == nil {
			err = c.mark(ctx, c.Source, &c.from, storage.NewMoveID(), storage.Arrived, c.Target)
		}
		if err != nil {
			return err
		}
		return c.sourceGrew()
	}
	return c.mark(ctx, c.Target, &c.to, c.to.ID, storage.Arrived, c.Source)
}

func (c *copier) sourceGrew() error {
	return refuse("an orchestrator has written to %s during the copy. Stop it, and run the command again", c.Source.Name)
}

// mark records a step of the move in one side, whose last move is *last.
func (c *copier) mark(ctx context.Context, s Side, last *storage.Move, id string, state storage.MoveState, other Side) error {
	return c.retry(ctx, func() (err error) {
		*last, err = last.Then(ctx, s.Log, storage.Move{ID: id, History: c.history, Other: other.Name, State: state})
		return err
	})
}
