package auditcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/cmd/internal/storage/backup"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/logcmd"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/audit"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// auditLog is an event log that is open for reading, together with its blob store.
type auditLog struct {
	events.Log
	Blobs   audit.Blobs // nil if there is no blob store
	Dir     string      // data directory; empty for a remote log
	store   *blobs.Store
	replica *backup.Replica // the log, if it was loaded from a backup
}

// openBackup loads the backup that the flags select. The caller must close the result.
func openBackup(ctx context.Context, l *logcmd.Flags, cfg backup.ReplicaConfig) (*auditLog, error) {
	replica, err := l.OpenBackup(ctx, cfg)
	if err != nil {
		return nil, err
	}
	h := &auditLog{Log: replica, replica: replica}
	if replica.Blobs != nil {
		h.Blobs = auditBlobs{replica.Blobs}
	}
	return h, nil
}

// openForAudit opens the log that the flags select, and its blob store if there is one. The caller
// must close the result. cfg says which parts of a backup are needed.
func openForAudit(ctx context.Context, l *logcmd.Flags, cfg backup.ReplicaConfig) (*auditLog, error) {
	if l.Backup != "" {
		return openBackup(ctx, l, cfg)
	}
	log, err := openEventLog(ctx, l)
	if err != nil {
		return nil, err
	}
	h := &auditLog{Log: log, Dir: l.Dir}
	content := l.Blobs
	if content == "" && l.Dir != "" {
		content = filepath.Join(l.Dir, "blobs")
		if _, err := os.Stat(content); errors.Is(err, fs.ErrNotExist) {
			content = ""
		}
	}
	if content == "" {
		return h, nil
	}
	if h.store, err = blobs.Open(ctx, content, blobs.Options{Log: log}); err != nil {
		return nil, errors.Join(err, log.Close())
	}
	h.Blobs = auditBlobs{h.store}
	return h, nil
}

func openEventLog(ctx context.Context, l *logcmd.Flags) (log events.Log, err error) {
	switch {
	case !l.IsSet():
		return nil, core.Usagef("no event log specified: give --data-dir or --log; no orchestrator may be using the directory")
	case l.Dir != "" && l.URI != "":
		return nil, core.Usagef("give --data-dir or --log, not both")
	case l.URI != "":
		log, err = logcmd.OpenRemote(ctx, l.URI, nil)
	default:
		log, err = logcmd.OpenLog(l.Dir)
	}
	if err != nil {
		return nil, err
	}
	l.WarnIfMoved(ctx, log)
	return log, nil
}

// Close closes the blob store and the log.
func (h *auditLog) Close() error {
	var err error
	if h.store != nil {
		err = h.store.Close()
	}
	return errors.Join(err, h.Log.Close())
}

// auditBlobs adapts a blob store to [audit.Blobs].
type auditBlobs struct{ *blobs.Store }

func (b auditBlobs) Get(ctx context.Context, sum [32]byte) ([]byte, error) {
	data, err := b.Store.Get(ctx, sum, blobs.DefaultMaxBytes)
	return data, asNotFound(err)
}

func (b auditBlobs) Open(ctx context.Context, sum [32]byte) (io.ReadCloser, int64, error) {
	content, size, err := b.Store.Open(ctx, sum)
	return content, size, asNotFound(err)
}

func asNotFound(err error) error {
	if errors.Is(err, blobs.ErrNotFound) {
		return fmt.Errorf("%w: %w", events.ErrNotFound, err)
	}
	return err
}

// jobID expands a prefix of a job ID by searching the names of the log's streams.
func (h *auditLog) jobID(ctx context.Context, text string) (string, error) {
	return h.completeID(ctx, actors.JobType, &eventv1.JobSubmitted{}, text)
}

// completeID expands a prefix of the ID of an entity whose stream begins with a fact like first.
func (h *auditLog) completeID(ctx context.Context, entityType string, first events.Fact, text string) (string, error) {
	return core.CompleteID(entityType, text, core.IsEntityID, func(string) ([]string, string, error) {
		var ids []string
		prefix := actors.Address{Room: entityType, ID: strings.ToLower(strings.TrimSpace(text))}.Stream()
		submissions := events.Filter{Streams: []string{prefix}, Types: []string{events.TypeOf(first)}}
		for r, err := range projections.OwnRecords(h.ReadAll(ctx, 0, submissions)) {
			if err != nil {
				return nil, "", err
			}
			if ids = append(ids, strings.TrimPrefix(r.Stream, entityType+"-")); len(ids) > 2 {
				break
			}
		}
		return ids, "", nil
	})
}
