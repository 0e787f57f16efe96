// Package reload reads configuration files again while a server runs. It also has the formats of two of them: the
// certificate, and the file that lists API tokens by their hashes (tokenfile.go).
//
// It polls their content, because certbot and Kubernetes replace symbolic links, which changes neither
// the file that was opened nor, reliably, a modification time. A file that cannot be loaded leaves the
// previous values in force.
package reload

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// pollInterval is the time between two reads. A change is loaded when two reads in a row agree, so that
// a writer has time to finish, and to replace both a certificate and its key.
const pollInterval = time.Second

// maxCompared is the number of bytes of a file that a poll compares. No Source accepts as many.
const maxCompared = 17 << 20

// A Source is a setting that is read from files.
type Source struct {
	Name  string // identifies the setting in logs, facts and metrics
	Files []string
	// Load reads the files, puts their content in force, and describes the change. It returns nil if
	// nothing has changed, and MUST NOT change anything if it fails. Calls are not concurrent.
	Load func() (*eventv1.ConfigReloaded, error)
}

// A Watcher loads sources when their files change. Only Statuses may be called concurrently.
type Watcher struct {
	logger  *slog.Logger
	record  func(*eventv1.ConfigReloaded)
	sources []*watched
}

type watched struct {
	Source
	seen, loaded [sha256.Size]byte // fingerprints at the last poll, and at the last attempt to load
	failure      string            // the error of that attempt
	failed       atomic.Bool
}

// New returns a watcher that passes each change to record, which may be nil and MUST NOT block. It
// omits sources that come from a pipe, because a pipe can be read only once.
func New(logger *slog.Logger, record func(*eventv1.ConfigReloaded), sources ...Source) *Watcher {
	w := &Watcher{logger: logger, record: record}
	for _, s := range sources {
		if slices.ContainsFunc(s.Files, isSpecial) {
			logger.Warn("a setting is not read from a regular file, so it will not be reloaded", "file", s.Name)
			continue
		}
		w.sources = append(w.sources, &watched{Source: s})
	}
	return w
}

func isSpecial(name string) bool {
	info, err := os.Stat(name)
	return err == nil && !info.Mode().IsRegular()
}

// Run polls the files, and loads them at once when a signal arrives, until ctx ends.
func (w *Watcher) Run(ctx context.Context, signals <-chan os.Signal) {
	var poll <-chan time.Time
	if len(w.sources) > 0 {
		poll = time.Tick(pollInterval)
	}
	for {
		select {
		case <-ctx.Done():
			return
		case <-signals:
			if !w.LoadAll() {
				w.logger.Info("a reload was requested, but no token file or certificate has changed")
			}
		case <-poll:
			w.poll()
		}
	}
}

// LoadAll loads every source now. It reports whether any has changed or failed.
func (w *Watcher) LoadAll() (news bool) {
	for _, s := range w.sources {
		s.seen, s.failure = fingerprint(s.Files), ""
		news = w.load(s) || news
	}
	return news
}

func (w *Watcher) poll() {
	for _, s := range w.sources {
		previous := s.seen
		s.seen = fingerprint(s.Files)
		// A failure may end without a change, as when a certificate becomes valid.
		if s.seen == previous && (s.seen != s.loaded || s.failed.Load()) {
			w.load(s)
		}
	}
}

// load loads a source, and reports whether it has changed or failed. It does not log an error twice.
func (w *Watcher) load(s *watched) bool {
	var change *eventv1.ConfigReloaded
	var err error
	if i := slices.IndexFunc(s.Files, isSpecial); i >= 0 {
		err = fmt.Errorf("%s is not a regular file", s.Files[i])
	} else {
		change, err = s.Load()
	}
	s.loaded = s.seen
	if err != nil {
		if err.Error() != s.failure {
			w.logger.Error("cannot reload a file; its previous content stays in force", "file", s.Name, "error", err)
		}
		s.failure = err.Error()
		s.failed.Store(true)
		return true
	}
	s.failure = ""
	recovered := s.failed.Swap(false)
	if change == nil {
		if recovered {
			w.logger.Info("a file that could not be reloaded is valid again", "file", s.Name)
		}
		return recovered
	}
	change.File, change.AtUs = s.Name, time.Now().UnixMicro()
	w.logger.Info("reloaded a file", attributes(change)...)
	if w.record != nil {
		w.record(change)
	}
	return true
}

func attributes(c *eventv1.ConfigReloaded) []any {
	if c.ExpiresUs != 0 {
		return []any{"file", c.File, "subject", c.Subject, "expires", time.UnixMicro(c.ExpiresUs).UTC().Format(time.RFC3339)}
	}
	return []any{
		"file", c.File, "added", strings.Join(c.Added, ","), "removed", strings.Join(c.Removed, ","), "changed", strings.Join(c.Changed, ","),
	}
}

// fingerprint returns a hash of the files' content, and of the errors in reading them.
func fingerprint(files []string) [sha256.Size]byte {
	h := sha256.New()
	for _, name := range files {
		if isSpecial(name) { // Opening a pipe would block.
			continue
		}
		var n int64
		f, err := os.Open(name)
		if err == nil {
			n, err = io.Copy(h, io.LimitReader(f, maxCompared))
			f.Close()
		}
		fmt.Fprintln(h, n, err)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

// A Status tells whether the last attempt to load the named source has failed.
type Status struct {
	Name   string
	Failed bool
}

// Statuses returns the status of each source.
func (w *Watcher) Statuses() (all []Status) {
	for _, s := range w.sources {
		all = append(all, Status{s.Name, s.failed.Load()})
	}
	return all
}
