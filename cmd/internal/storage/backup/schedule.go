package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// ScheduleConfig describes the backups that an orchestrator makes itself. Only Passphrase and Every are optional.
type ScheduleConfig struct {
	Destination, Passphrase string
	Every                   time.Duration // 0 means only on request
	// Source returns the orchestrator's BackupService for a caller.
	Source func(by string) Source
	// Chain supplies the chain of a deployment with a ledger.
	Chain ChainSource
	// Log has the recorded backups, from which the next one is timed. A restart therefore neither delays nor repeats one.
	Log events.Log
	// Ready returns an error while the orchestrator cannot serve requests.
	Ready  func(context.Context) error
	Logger *slog.Logger
}

// A Schedule makes backups, one at a time. It is safe for concurrent use.
type Schedule struct {
	cfg       ScheduleConfig
	requests  chan string // the caller of the next backup; has capacity 1
	lastError atomic.Pointer[string]

	surveying sync.Mutex // guards survey
	survey    survey
	outdated  atomic.Bool // a run has failed since the survey, possibly because of damage that no listing shows
}

const (
	scheduleCaller = "(schedule)"
	retryAfter     = 5 * time.Minute // after a failure, unless Every is shorter
)

// NewSchedule returns a schedule, unless the destination is certainly unusable. One that is unavailable now may return.
func NewSchedule(ctx context.Context, cfg ScheduleConfig) (*Schedule, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	a, err := createArchive(ctx, cfg.Destination)
	if err == nil {
		err = a.Close()
	}
	if errors.Is(err, ErrRefused) || errors.Is(err, blobs.ErrConfig) {
		return nil, fmt.Errorf("--backup-to: %w", err)
	}
	return &Schedule{cfg: cfg, requests: make(chan string, 1)}, nil
}

// Name returns the destination without credentials.
func (s *Schedule) Name() string { return Name(s.cfg.Destination) }

// LastError returns the reason why the last backup has failed or lacks a part of the ledger's chain, or "".
func (s *Schedule) LastError() string {
	if text := s.lastError.Load(); text != nil {
		return *text
	}
	return ""
}

func (s *Schedule) setLastError(text string) {
	s.lastError.Store(new(strings.ToValidUTF8(safetext.RedactText(text), "?")))
}

// Request asks for a backup that starts after this call. Requests that wait together get one backup.
func (s *Schedule) Request(by string) {
	select {
	case s.requests <- by:
	default:
	}
}

// Run makes backups until ctx ends.
func (s *Schedule) Run(ctx context.Context) {
	var notBefore time.Time
	for ctx.Err() == nil {
		if s.cfg.Ready(ctx) != nil {
			_ = ctxtime.Sleep(ctx, time.Second) // The loop tests ctx.
			continue
		}
		var due <-chan time.Time
		if s.cfg.Every > 0 {
			wait := max(s.untilDue(ctx), time.Until(notBefore))
			if wait <= 0 {
				s.backUp(ctx, scheduleCaller)
				notBefore = time.Now().Add(min(s.cfg.Every, retryAfter))
				continue
			}
			due = time.After(wait)
		}
		select {
		case by := <-s.requests:
			s.backUp(ctx, by)
		case <-due: // Another member may have made the backup meanwhile.
		case <-ctx.Done():
		}
	}
}

// untilDue returns the time until the latest recorded backup is too old.
func (s *Schedule) untilDue(ctx context.Context) time.Duration {
	last, _ := LastCompleted(ctx, s.cfg.Log, s.Name()) // The backup reports a log that cannot be read.
	if last == nil {
		return 0
	}
	if age := time.Since(time.UnixMicro(last.AtUs)); age > -s.cfg.Every {
		return s.cfg.Every - age
	}
	return 0 // The clock was wrong then.
}

func (s *Schedule) backUp(ctx context.Context, by string) {
	res, err := Run(ctx, Config{
		Source: s.cfg.Source(by), Chain: s.cfg.Chain, Destination: s.cfg.Destination, Passphrase: s.cfg.Passphrase, Guard: true,
	})
	switch {
	case ctx.Err() != nil:
		return
	case err != nil:
		s.outdated.Store(true)
		s.setLastError(err.Error())
		s.cfg.Logger.Error("backup failed", "destination", s.Name(), "error", err)
		return
	case res.Missing > 0:
		s.cfg.Logger.Error("the backup lacks content that is missing from the blob store",
			"blobs", res.Missing, "sha256", res.MissingHashes)
	}
	if res.Repaired > 0 {
		s.cfg.Logger.Warn("the backup has repaired missing or damaged files", "destination", s.Name(), "files", res.Repaired)
	}
	if res.StartedOver {
		s.cfg.Logger.Warn("events were dropped before the backup had copied them, so it has copied the remaining log again; "+
			"make backups more often than history is dropped", "destination", s.Name(), "dropped", res.Dropped)
	}
	if res.KeysReplaced {
		s.cfg.Logger.Warn("the destination's keys were damaged, so they were replaced; "+
			"all its backups now need this passphrase", "destination", s.Name())
	}
	var defects []string
	if res.ChainDamage != "" {
		defects = append(defects, "the backup can be restored, but its copy of the ledger's chain is damaged: "+res.ChainDamage)
		s.cfg.Logger.Error("the destination's copy of the ledger's chain is damaged, and could not be repaired",
			"destination", s.Name(), "damage", res.ChainDamage)
	}
	if res.ChainError != "" {
		defects = append(defects, "the backup lacks the ledger's new blocks: "+res.ChainError)
		s.cfg.Logger.Error("the backup lacks the ledger's new blocks", "destination", s.Name(), "error", res.ChainError)
	}
	if len(defects) > 0 {
		s.setLastError(strings.Join(defects, "; "))
		return
	}
	s.lastError.Store(nil)
	s.cfg.Logger.Info("backup completed",
		"destination", s.Name(), "number", res.Number, "events", res.Events, "bytes", res.Bytes)
}
