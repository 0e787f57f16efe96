package orchestrator

import (
	"context"
	"errors"
	"fmt"

	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/kurrent"
	"github.com/shardy-network/orchestrator/events/memlog"
	"github.com/shardy-network/orchestrator/events/pebblelog"
)

// openLog opens the configured event log: a remote one, the one in the data directory, or an
// in-memory one.
func (s *stores) openLog(ctx context.Context) (events.Log, error) {
	switch {
	case s.cfg.LogURL != "":
		s.guard = storage.NewGuard()
		opts := kurrent.Options{Logger: s.cfg.Logger, Guard: s.guard, Selective: s.cfg.lean()}
		log, err := kurrent.Open(ctx, s.cfg.LogURL, opts)
		if err != nil {
			return nil, fmt.Errorf("event log: %w", err)
		}
		return log, nil
	case s.cfg.DataDir == "":
		return memlog.New(), nil
	}
	if err := storage.RefuseNewLog(s.cfg.DataDir); err != nil {
		return nil, err
	}
	opts := s.cfg.Log
	opts.Logger = s.cfg.Logger
	log, err := pebblelog.Open(LogDir(s.cfg.DataDir), opts)
	if err != nil {
		return nil, fmt.Errorf("event log: %w", err)
	}
	if err := storage.RefusePlainDrops(ctx, log); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	s.archiveErr = storage.CheckArchives(LogDir(s.cfg.DataDir))
	if s.archiveErr != nil {
		s.cfg.Logger.Error("cannot erase archived content", "error", s.archiveErr)
	}
	return log, nil
}

// followMove prepares the data directory for a log into which the deployment has moved. It must run
// after the process has joined the members: a move that ends meanwhile then either sees this process
// or is seen by it.
func (s *stores) followMove(ctx context.Context) (err error) {
	s.move, err = storage.LastMove(ctx, s.log)
	if err != nil {
		return fmt.Errorf("event log: %w", err)
	}
	if err := s.move.Refusal(); err != nil {
		return err
	}
	return storage.FollowMove(s.cfg.DataDir, s.move)
}

// history returns the log for the readers that use the times of events.
func (s *stores) history() events.Log { return storage.OriginalTimes(s.log, s.move) }

// sinceBeginning returns a view of a log without the events that are older than the deployment.
func (s *stores) sinceBeginning(log events.Log) events.Log {
	return storage.Since(log, s.beginning)
}

// logFailed returns a channel that is closed when the embedded log fails permanently, for example
// on a full or broken disk, after which nothing can be made durable. It returns nil for other logs;
// the orchestrator waits for a remote log to come back.
func (s *stores) logFailed() <-chan struct{} {
	if l, ok := s.log.(*pebblelog.Log); ok {
		return l.Failed()
	}
	return nil
}

func (s *stores) logFailure() error {
	if l, ok := s.log.(*pebblelog.Log); ok {
		return fmt.Errorf("event log stopped: %w", l.Cause())
	}
	return nil
}

// slowCommits returns how often the embedded log's disk has delayed appends.
func (s *stores) slowCommits() uint64 {
	if l, ok := s.log.(*pebblelog.Log); ok {
		return l.SlowCommits()
	}
	return 0
}
