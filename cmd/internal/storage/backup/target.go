package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/durable"
	"github.com/shardy-network/orchestrator/gateway/written"
)

// progress is the content of storage.RestoreFile. While that file exists, the data directory cannot be served.
type progress struct {
	Number int64  `json:"number"`
	Backup string `json:"backup"` // the SHA-256 of its manifest
	Log    string `json:"log"`    // the name of a remote log
	Bucket string `json:"bucket"`
	// Pack is the last of the backup's own packs that was restored without any damaged one before it. Packs are
	// restored in the order of their manifests.
	Pack string `json:"pack"`
}

func (p progress) save(dir string) error {
	return durable.Replace(filepath.Join(dir, storage.RestoreFile), encodeDocument(p))
}

// readProgress returns the state of the unfinished restore in a data directory, or the zero value.
func readProgress(dir string) (p progress, _ error) {
	name := filepath.Join(dir, storage.RestoreFile)
	data, err := written.File(name, storage.MaxFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err == nil && parseDocument(data, &p) != nil {
		err = refuse("%s is damaged. Restore into a new, empty target", name)
	}
	return p, err
}

// checkEmptyDir refuses a directory that has files. Empty subdirectories may be mount points.
func checkEmptyDir(dir string) error {
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case name == "." && errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return fmt.Errorf("%s: %w", dir, err)
		case entry.IsDir() && entry.Name() == "lost+found":
			return fs.SkipDir
		case entry.IsDir(), strings.HasPrefix(name, "."+storage.RestoreFile):
			return nil
		}
		return refuse("the data directory %s is not empty: it has %s. Restore into a new directory", dir, name)
	})
}

func checkEmptyBucket(ctx context.Context, at string) (err error) {
	bucket, err := blobs.OpenObjects(ctx, at, false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, bucket.Close()) }()
	for name, err := range bucket.List(ctx, "") {
		if err != nil {
			return err
		}
		return refuse("the blob store %s is not empty: it has %s. Restore into a new directory, or add prefix=NAME/ to a bucket's URL", Name(at), name)
	}
	return nil
}

func checkEmptyLog(ctx context.Context, log events.Log, name string) error {
	move, err := storage.LastMove(ctx, log)
	if err != nil {
		return err
	}
	last, err := storage.LastEvent(ctx, log, 0)
	if err == nil && (last.Pos != 0 || move.State != storage.NeverMoved) {
		return refuse("the log %s is not empty. Restore into a database without Shardy's streams", name)
	}
	return err
}

// ReadCheckpoint returns the signed checkpoint in a file, or the one that an old data directory or blob store has.
func ReadCheckpoint(ctx context.Context, at string) (_ []byte, err error) {
	if info, err := os.Stat(at); err == nil && !info.IsDir() {
		data, err := written.File(at, checkpoint.MaxBytes)
		if err != nil {
			return nil, err
		}
		return written.Signed(data)
	}
	store, err := blobs.OpenObjects(ctx, at, false)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	signed, err := store.Read(ctx, storage.CheckpointFile, checkpoint.MaxBytes)
	if errors.Is(err, blobs.ErrNotFound) {
		return nil, refuse("%s has no file %s. Name a saved checkpoint, or the lost deployment's data directory or blob store", Name(at), storage.CheckpointFile)
	}
	return signed, err
}
