package orchestrator

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/horizon"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// HistoryConfig makes an orchestrator drop the events of old work that is no longer retained.
type HistoryConfig struct {
	// Keep is the age below which no event is dropped. If it is 0, nothing is dropped.
	Keep time.Duration
	// Discard allows dropping events that no backup has. Without it, Keep requires BackupConfig.To.
	Discard bool
}

func (c HistoryConfig) validate(cfg *Config) error {
	switch {
	case c.Keep < 0 || c.Keep > 0 && c.Keep < time.Second:
		return fmt.Errorf("%w: --keep-history %s: want at least 1s", ErrConfig, c.Keep)
	case c.Keep == 0 && c.Discard:
		return fmt.Errorf("%w: --discard-history requires the period to keep (--keep-history)", ErrConfig)
	case c.Keep == 0:
		return nil
	case !c.Discard && cfg.Backup.To == "":
		return fmt.Errorf("%w: --keep-history removes old events for good, so it requires --backup-to, "+
			"which keeps them for audits, or --discard-history", ErrConfig)
	case cfg.lean():
		return fmt.Errorf("%w: --keep-history requires the Merkle tree, which a lean member lacks; give it to a full member", ErrConfig)
	}
	return nil
}

// history is the orchestrator's state for dropping history.
type history struct {
	horizon *horizon.Horizon       // nil without HistoryConfig.Keep
	failure atomic.Pointer[string] // why the latest round has failed; nil if it has not
}

// openHorizon checks that history can be dropped from the log, if the configuration asks for that.
func (o *Orchestrator) openHorizon(ctx context.Context) error {
	if o.cfg.History.Keep == 0 {
		return nil
	}
	log, ok := o.storage.log.(horizon.Log)
	if !ok {
		return fmt.Errorf("%w: --keep-history: this log cannot drop history", ErrConfig)
	}
	if horizon.IsPermanent(log) {
		o.cfg.Logger.Info("the database frees the space of dropped history only when you scavenge each node")
	}
	if remote, ok := log.(interface{ CheckDrop(context.Context) error }); ok {
		if err := remote.CheckDrop(ctx); err != nil {
			return fmt.Errorf("--keep-history: %w", err)
		}
	}
	o.history.horizon = horizon.New(log, o.cfg.Logger)
	return nil
}

// startHorizon drops history until ctx is done.
func (o *Orchestrator) startHorizon(ctx context.Context, working *sync.WaitGroup) {
	working.Go(func() { o.copySizes(ctx) }) // The horizon may be set later, or at another member.
	if h := o.history.horizon; h != nil {
		working.Go(func() { h.Run(ctx, o.cfg.History.Keep, o.horizonPolicy, o.reportHorizon) })
	}
}

// horizonPolicy returns what may be dropped now.
func (o *Orchestrator) horizonPolicy(ctx context.Context) (horizon.Policy, error) {
	v := &o.views
	p := horizon.Policy{
		Needed:       o.backups.reads.Needed,
		Signed:       o.signedSizes,
		AwaitErasure: v.holdings.AwaitErasure,
		Postponed:    v.holdings.Postponed,
	}
	if o.host.Rules() < horizon.Rules {
		return p, errEarlierRelease
	}
	progress, err := o.commonProgress(ctx)
	if err != nil {
		return p, err
	}
	p.Position = events.Position(progress.Position)
	p.Leaves = progress.GetPublishedSize()
	if err := o.keepUnpaid(ctx, &p); err != nil {
		return p, err
	}
	if o.cfg.History.Discard {
		return p, nil
	}
	p.Backup = o.backups.schedule.Name()
	held, err := o.backups.schedule.Held(ctx)
	if err != nil {
		return p, fmt.Errorf("no verified backup has the events: %w", err)
	}
	if held == 0 && o.cfg.Backup.Every == 0 {
		return p, errors.New("there is no backup yet, and --backup-every is 0; run `shardy backup now`")
	}
	p.Leaves = min(p.Leaves, held)
	return p, nil
}

// reportHorizon records the outcome of a round, and logs a failure unless it repeats the previous one.
func (o *Orchestrator) reportHorizon(err error) {
	if err == nil {
		o.history.failure.Store(nil)
		return
	}
	text := safetext.RedactText(err.Error())
	if previous := o.history.failure.Swap(&text); previous == nil || *previous != text {
		o.cfg.Logger.Warn("cannot drop history", "error", err)
	}
}
