package consensus

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
)

// These are the format strings that SmartBFT logs when a view starts accepting messages, when it
// has delivered a block, when it proceeds past that block, and before and after it aborts the view
// of a block in flight. It offers no other signal for these events, so the strings must match its
// source exactly. TestLeaderStopped and the tests of deadlock.go check that they still do.
const (
	logViewStarted = "Starting view with number %d, sequence %d, and decisions %d"
	logDelivered   = "Node %d delivered proposal"
	logDecided     = "view(%d) + (decisionsInView(%d) / decisionsPerLeader(%d)), N(%d), blacklist(%v)"
	logAborting    = "Timeout expired waiting on In-flight %d with latest sequence view to commit %d"
	logAborted     = "Node %d was unable to commit the in flight proposal, not changing the view"
)

// libraryLog is the logger given to SmartBFT. Instead of panicking, its Panicf fails the instance
// and exits the goroutine, whose deferred calls release SmartBFT's locks and wait groups.
type libraryLog struct {
	log         *slog.Logger
	viewStarted func(view uint64)
	deciding    *step
	aborting    *step
	fail        func(error)
}

func (l *libraryLog) Debugf(template string, _ ...any) {
	switch template {
	case logDelivered:
		l.deciding.begin()
	case logDecided:
		l.deciding.end()
	}
}

func (l *libraryLog) Infof(template string, args ...any) {
	if template == logAborting {
		l.aborting.begin()
	}
	if template == logViewStarted && len(args) > 0 {
		if view, ok := args[0].(uint64); ok {
			l.viewStarted(view)
		}
	}
	l.write(slog.LevelDebug, template, args)
}

func (l *libraryLog) Warnf(template string, args ...any) {
	if template == logAborted {
		l.aborting.end()
	}
	l.write(slog.LevelDebug, template, args)
}

func (l *libraryLog) Errorf(template string, args ...any) { l.write(slog.LevelWarn, template, args) }

func (l *libraryLog) Panicf(template string, args ...any) {
	l.fail(fmt.Errorf("%w: %s", ErrLibrary, fmt.Sprintf(template, args...)))
	runtime.Goexit()
}

func (l *libraryLog) write(level slog.Level, template string, args []any) {
	if l.log.Enabled(context.Background(), level) {
		l.log.Log(context.Background(), level, "smartbft", "said", fmt.Sprintf(template, args...))
	}
}
