package deleter

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/host"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections/holdings"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// maxQueued is the number of deletions that may wait for their turn.
	maxQueued = 4096
	// retryEvery is the interval at which a failed step is repeated, and at which a member looks whether it must take
	// over.
	retryEvery = time.Second
	// pollEvery is the interval at which a member reads the current deletion although it was not notified of a fact.
	pollEvery = 10 * time.Second
)

// Host is the part of [host.Host] that a Deleter uses. The host's Gate MUST be the Deleter's.
type Host interface {
	Do(ctx context.Context, to actors.Address, cmd *eventv1.Command) (reply any, err error)
	Observe(fn func(to actors.Address, facts []events.Fact)) (stop func())
	Near(to actors.Address) bool
	AwaitAppends(ctx context.Context) error
}

// Config configures a Deleter. All fields but Clustered, Leader, Rules, UsesSegments and SpaceForEvents are required.
type Config struct {
	Host      Host
	Gate      *Gate
	Holdings  *holdings.Index
	Node      string // the name of this member
	Clustered bool   // whether other members share the log
	// Leader returns the name of the member that starts deletions and enforces retention. If it is nil or returns "",
	// that is the owner of the first deletion's shard.
	Leader func() string
	// Rules returns the version of the rules that all members know. By default it is the current one.
	Rules func() uint32
	// Retention returns the deployment's period, which applies to tenants without their own. 0 keeps everything.
	Retention func() time.Duration
	// TenantPeriods returns the periods that tenants have set. They determine only how often retention is enforced.
	TenantPeriods func() []time.Duration
	// UsesSegments reports whether any job has run in segments. Until then, the index is not asked for unneeded states.
	UsesSegments func() bool
	// SpaceForEvents returns the bytes that the events of a deletion may still take. By default there is no limit.
	SpaceForEvents func() int64
	Logger         *slog.Logger
}

// A Deleter requests deletions and carries them out. Its methods are safe for concurrent use.
type Deleter struct {
	cfg  Config
	gate *Gate

	largeFrom uint64 // the constant of that name, except in tests

	postponed atomic.Bool // whether this member is responsible for the retry of some deletion

	// Execute owns the fields below.
	attempt attempt
	backlog backlog
	cleanAt time.Time // when no state was last waiting for a cleanup
}

// An attempt is what this process remembers of the deletion that it carries out. Losing it only repeats some work.
type attempt struct {
	number       uint64
	releaseAt    holdings.Cursor // where the next page of releases begins
	uploads      uploadTurns
	sinceErasure int                      // the number of releases since the unheld blobs were last erased
	erasing      bool                     // whether the latest look has found no releases, but blobs to erase
	eraseAt      holdings.Cursor          // where the next round begins
	erased       *eventv1.CompleteErasure // the outcome of the latest round in which this process has removed bytes
	totals       *eventv1.DeletionTotals  // those of the latest round, if it has counted them and no release has followed
	hasInherited bool                     // whether the previous attempt's rounds have been read
	inherited    [][32]byte               // the blobs that they have left, and that have not been in a round yet
	commands     int                      // the number of jobs, pipelines and claims that have given up their content
	skipped      map[actors.Address]bool  // the entities that are left to a retry

	// failing has the entities of the latest page that have failed, and since when. The deletion's own address stands
	// for the erasure of the current round.
	failing map[actors.Address]time.Time
}

// New returns a Deleter. Every member must run [Deleter.Follow] and [Deleter.Execute].
func New(cfg Config) *Deleter { return &Deleter{cfg: cfg, gate: cfg.Gate, largeFrom: largeFrom} }

// Generation is [Gate.Generation].
func (d *Deleter) Generation() uint64 { return d.gate.Generation() }

// Holdings returns the index of who holds which content.
func (d *Deleter) Holdings() *holdings.Index { return d.cfg.Holdings }

// Request durably records a deletion under the next free number, and returns its ID.
func (d *Deleter) Request(ctx context.Context, r *eventv1.DeletionRequested) (id string, err error) {
	for {
		last, err := d.Last(ctx)
		if err != nil {
			return "", err
		}
		if first, _, _ := d.gate.snapshot(); last+1 >= first+maxQueued {
			return "", fmt.Errorf("%w: %d deletions are waiting", host.ErrBusy, maxQueued)
		}
		numbered := proto.CloneOf(r) // The host keeps the command if ctx ends first.
		numbered.Number = last + 1
		if deletion.IsCleanup(r) {
			numbered.Follows, err = d.SkipCleanups(ctx, last)
			if err != nil {
				return "", err
			}
		}
		at := deletion.Address(numbered.Number)
		_, err = d.cfg.Host.Do(ctx, at, &eventv1.Command{
			Kind: &eventv1.Command_RequestDeletion{RequestDeletion: &eventv1.RequestDeletion{Request: numbered}},
		})
		if errors.Is(err, deletion.ErrTaken) {
			continue
		}
		if err != nil {
			return at.ID, err
		}
		if stale, err := d.isStale(ctx, numbered.Number); !stale {
			return at.ID, err
		}
	}
}

// isStale reports whether a request has got the number of a dropped deletion. That happens if another one has taken
// the number while this process was paused. Nobody would carry the request out.
func (d *Deleter) isStale(ctx context.Context, number uint64) (bool, error) {
	dropped, err := droppedDeletions(ctx, d.gate.log)
	if err != nil || dropped < number {
		return false, err
	}
	return d.stream(deletion.Address(number)).Exists(ctx)
}

// Follow keeps the gate up to date and acknowledges each round, until ctx is done. It must run for
// as long as the process owns a shard.
func (d *Deleter) Follow(ctx context.Context) {
	news := make(chan struct{}, 1)
	defer d.cfg.Host.Observe(func(to actors.Address, _ []events.Fact) {
		if to.Room == actors.DeletionType {
			select {
			case news <- struct{}{}:
			default:
			}
		}
	})()
	expiry := time.NewTicker(erasedMemory / 10)
	defer expiry.Stop()
	for ctx.Err() == nil {
		wait := pollEvery
		if d.gate.leased {
			wait = leaseTime / 2 // An append then begins with at least half of its lease left.
		}
		if err := d.acknowledge(ctx); err != nil && ctx.Err() == nil {
			d.cfg.Logger.Debug("cannot follow the deletions", "error", err) // Execute reports a deletion that makes no progress.
			wait = retryEvery
		}
		select {
		case <-news:
		case <-time.After(wait):
		case <-expiry.C:
			d.gate.expire()
		case <-ctx.Done():
		}
	}
}

func (d *Deleter) acknowledge(ctx context.Context) error {
	if err := d.gate.catchUp(ctx); err != nil {
		return err
	}
	number, s, _ := d.gate.snapshot()
	if s.Phase != deletion.Announced || slices.Contains(s.Acknowledged, d.cfg.Node) {
		return nil
	}
	if err := d.gate.drain(ctx); err != nil {
		return err
	}
	if err := d.cfg.Host.AwaitAppends(ctx); err != nil {
		return err
	}
	return d.command(ctx, number, &eventv1.Command{Kind: &eventv1.Command_AcknowledgeErasure{
		AcknowledgeErasure: &eventv1.AcknowledgeErasure{Node: d.cfg.Node, Round: s.Round},
	}})
}

func (d *Deleter) command(ctx context.Context, number uint64, cmd *eventv1.Command) error {
	_, err := d.cfg.Host.Do(ctx, deletion.Address(number), cmd)
	return err
}

// leads reports whether this member starts new deletions and enforces retention. One member does
// both, so that only it needs the index.
func (d *Deleter) leads() bool {
	if !d.cfg.Clustered {
		return true
	}
	if d.cfg.Leader != nil {
		if node := d.cfg.Leader(); node != "" {
			return node == d.cfg.Node
		}
	}
	return d.cfg.Host.Near(deletion.Address(1))
}
