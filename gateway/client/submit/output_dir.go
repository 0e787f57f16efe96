package submit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A dirWriter writes the output of each chunk of a pipeline's last stage into a directory.
type dirWriter struct {
	ws  *Workspace
	api *Remote
	dir string
	// An output is named after its input file: from names, which lists those by chunk, or from its origin if
	// byOrigin is set. Otherwise it is named by the number of the input's chunk.
	names    []string
	byOrigin bool
	// archives is set if each output is a tar archive, which is unpacked into a directory of that name.
	archives *taskDirs

	written map[uint32]writtenOutput // by chunk
	// unusable holds, by chunk, why its latest result could not be written. A correction may still replace it.
	unusable map[uint32]error
}

type writtenOutput struct {
	name string
	size uint64
}

// download writes the outputs as they are verified, until the pipeline has ended, and returns their
// total size. A later call writes only the outputs that are new. If an earlier stage turns out to have had a
// wrong result, all outputs that were written are deleted, and any new ones are written at the end.
func (w *dirWriter) download(ctx context.Context, s outputSource) (size uint64, err error) {
	err = w.applyAll(ctx, s)
	for client.Reason(err) == reasonCorrected {
		if err := s.awaitEnd(ctx); err != nil {
			return 0, err
		}
		err = w.applyAll(ctx, s)
	}
	if err != nil {
		return 0, err
	}
	if len(w.unusable) > 0 {
		return 0, w.unusable[slices.Min(slices.Collect(maps.Keys(w.unusable)))]
	}
	for _, output := range w.written {
		size += output.size
	}
	return size, nil
}

// applyAll applies the results of one watch.
func (w *dirWriter) applyAll(ctx context.Context, s outputSource) error {
	if w.written == nil {
		w.written = map[uint32]writtenOutput{}
	}
	w.unusable = map[uint32]error{}
	for r, err := range w.api.UncheckedResults(ctx, s.id, s.onUnchecked()) {
		if err == nil {
			err = w.apply(ctx, r)
		}
		if reason := client.Reason(err); reason == "UNENDED" || reason == reasonCorrected {
			return cmp.Or(w.removeWritten(), err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeWritten deletes all outputs that were written.
func (w *dirWriter) removeWritten() error {
	for chunk, output := range w.written {
		delete(w.written, chunk)
		if err := w.remove(output.name); err != nil {
			return err
		}
	}
	return nil
}

// apply writes a result, or deletes the output that it withdraws.
func (w *dirWriter) apply(ctx context.Context, r *operatorv1.ChunkResult) error {
	delete(w.unusable, r.Chunk)
	_, written := w.written[r.Chunk]
	if written && !r.Corrected || !written && r.Output == nil {
		return nil
	}
	name, err := w.name(r.InputChunk, r.Origin, r.Chunk)
	if err != nil {
		return err
	}
	if delete(w.written, r.Chunk); r.Output == nil {
		return w.remove(name)
	}
	err = w.writeResult(ctx, name, r)
	if _, malformed := errors.AsType[contentError](err); malformed {
		if len(w.unusable) == 0 {
			noteMalformed(w.ws, err)
		}
		w.unusable[r.Chunk] = err
		if written {
			return w.remove(name)
		}
		return nil
	}
	if err != nil {
		return err
	}
	w.written[r.Chunk] = writtenOutput{name, r.Output.Size}
	return nil
}

func (w *dirWriter) writeResult(ctx context.Context, name string, r *operatorv1.ChunkResult) error {
	if w.archives == nil {
		return w.writeFile(ctx, name, func(to io.Writer) error {
			if err := writeResult(ctx, w.api, r, to); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			return nil
		})
	}
	var store *sweep.Store // An archive is unpacked only once it matches its hash.
	var err error
	if r.Output.Size > maxLoadedOutput {
		store, err = sweep.NewStore(w.dir)
		if err != nil {
			return err
		}
		defer store.Close()
	}
	archive, err := readResult(ctx, w.api, r, store)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	if err := os.MkdirAll(filepath.Dir(filepath.Join(w.dir, name)), 0o755); err != nil {
		return err
	}
	return w.archives.Locked(ctx, func() error { return w.replaceWithArchive(name, cmp.Or(r.Origin, name), archive.open()) })
}

// downloadInOrder is download for an orchestrator of an earlier release, which sends only the joined
// outputs of a completed pipeline with one stage. It cannot say which of the chunks without data have
// failed, so their files are created only if none has.
func (w *dirWriter) downloadInOrder(ctx context.Context, s outputSource, failures bool) (uint64, error) {
	names := w.names
	var data bytes.Buffer
	var flushErr error
	current := uint32(0)
	flushUntil := func(chunk uint32) {
		for ; current < min(chunk, uint32(len(names))) && flushErr == nil; current++ {
			if data.Len() > 0 || !failures {
				flushErr = w.writeFile(ctx, names[current], func(to io.Writer) error { return writeAll(to, data.Bytes()) })
			} else if flushErr = w.remove(names[current]); flushErr == nil {
				w.ws.AddNotes(names[current] + " has no output: it failed, or its output is empty")
			}
			data.Reset()
		}
	}
	size, err := s.stream(ctx, &data, flushUntil)
	if err == nil {
		flushUntil(uint32(len(names)))
	}
	return size, errors.Join(err, flushErr)
}

// writeFile replaces the named output, unless write fails.
func (w *dirWriter) writeFile(ctx context.Context, name string, write func(io.Writer) error) error {
	path := filepath.Join(w.dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	out, err := openFile(ctx, path)
	if err != nil {
		return err
	}
	return out.Finish(write(out))
}

// remove deletes the named output, if it exists. It refuses to delete an input of the command.
func (w *dirWriter) remove(name string) error { return w.removeFor(name, "") }

// removeFor is remove for an output whose replacement may have been unpacked at next.
func (w *dirWriter) removeFor(name, next string) error {
	if err := w.checkRemovable(name); err != nil {
		return err
	}
	if w.archives != nil {
		return w.archives.Remove(name, next)
	}
	return os.RemoveAll(filepath.Join(w.dir, name))
}

func (w *dirWriter) checkRemovable(name string) error {
	err := filepath.WalkDir(filepath.Join(w.dir, name), func(file string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && w.archives == nil:
			return fmt.Errorf("%s is a directory, where an output file belongs", file)
		case entry.Type().IsRegular():
			return w.ws.checkNotInput(file)
		}
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// removeStale deletes what an earlier run has written for the chunks of an ended pipeline that have now
// failed. If the pipeline has completed and its outputs are numbered, it deletes all other numbers too.
func (w *dirWriter) removeStale(ctx context.Context, p *operatorv1.Pipeline) error {
	if w.names == nil && !w.byOrigin && hasOutput(p) {
		return w.removeOtherNumbers()
	}
	if p.Failed == 0 {
		return nil
	}
	for c, err := range w.api.FailedChunks(ctx, p.Id) {
		if err != nil {
			return err
		}
		if c.InputChunk == nil {
			continue // Its number need not be that of a chunk in the last stage.
		}
		name, err := w.name(c.InputChunk, c.Origin, c.Chunk)
		if err != nil {
			return err
		}
		if err := w.remove(name); err != nil {
			return err
		}
	}
	return nil
}

func (w *dirWriter) removeOtherNumbers() error {
	names, err := w.leftovers()
	for _, name := range names {
		if err := w.remove(name); err != nil {
			return err
		}
	}
	return err
}

// name returns the path below the directory for the output of a chunk. input is the number of the input's
// chunk from which it derives, or nil if it derives from several, and origin is that chunk's origin.
func (w *dirWriter) name(input *uint32, origin string, chunk uint32) (string, error) {
	switch {
	case w.byOrigin && (!filepath.IsLocal(origin) || filepath.Clean(origin) == "." || isAlteredOrigin(origin)):
		return "", Failedf("--files: the origin of chunk %d, %q, is not the complete relative name of a file: "+
			"run the original command again instead, which reuses the verified chunks", chunk, origin)
	case w.byOrigin:
		return origin, nil
	case input == nil:
		return fmt.Sprint(chunk), nil
	case w.names == nil:
		return fmt.Sprint(*input), nil
	case int64(*input) >= int64(len(w.names)):
		return "", Failedf("the pipeline has an output for chunk %d, but the input has only %d files", *input, len(w.names))
	}
	return w.names[*input], nil
}

// CheckOutputDir creates the output directory if necessary and checks that it is writable. Commands
// call it before they submit any work.
func CheckOutputDir(name string) error {
	if name == "-" || name == "" {
		return Usagef("each chunk has its own output files: specify a directory with --output")
	}
	if err := os.MkdirAll(name, 0o755); err != nil {
		return err
	}
	return checkWritable(name)
}
