package submit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// watchResults is like Client.Results for any request, whose cursor it advances.
func watchResults(
	ctx context.Context, api *Remote, req *operatorv1.WatchResultsRequest,
) iter.Seq2[*operatorv1.ChunkResult, error] {
	open := func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.WatchResultsResponse], error) {
		return api.WatchResults(ctx, req)
	}
	return func(yield func(*operatorv1.ChunkResult, error) bool) {
		for res, err := range client.Stream(ctx, api.Client, open) {
			if err != nil {
				yield(nil, err)
				return
			}
			req.Cursor = max(req.Cursor, res.Cursor)
			for _, result := range res.Results {
				if !yield(result, nil) {
					return
				}
			}
		}
	}
}

// writeResult writes the output of a chunk that has one. After an error, the caller must discard what was written.
func writeResult(ctx context.Context, api *Remote, r *operatorv1.ChunkResult, to io.Writer) error {
	if uint64(len(r.Data)) == r.Output.Size {
		return writeAll(to, r.Data)
	}
	h := sha256.New()
	_, _, err := api.WriteResult(ctx, r.Job, io.MultiWriter(to, h))
	if unlessReason(err, "UNDECIDED") != nil && !errors.Is(err, client.ErrResultChanged) {
		return err
	}
	if !bytes.Equal(h.Sum(nil), r.Output.Sha256) {
		return contentError{fmt.Errorf("the verdict of job %s has changed: download the output again", r.Job)}
	}
	return nil
}

// readResult returns the output of a chunk that has one. It keeps one above maxLoadedOutput in store.
func readResult(ctx context.Context, api *Remote, r *operatorv1.ChunkResult, store *sweep.Store) (heldOutput, error) {
	write := func(to io.Writer) error { return writeResult(ctx, api, r, to) }
	switch {
	case uint64(len(r.Data)) == r.Output.Size:
		return heldOutput{data: r.Data}, nil
	case r.Output.Size > maxLoadedOutput:
		section, err := store.Add(write)
		return heldOutput{section: section}, err
	}
	data := bytes.NewBuffer(make([]byte, 0, r.Output.Size))
	err := write(data)
	return heldOutput{data: data.Bytes()}, err
}

// maxLoadedOutput is the size up to which an output passes through memory.
const maxLoadedOutput = 1 << 20

// A heldOutput is an output in memory, or a large one in a file.
type heldOutput struct {
	data    []byte
	section *io.SectionReader
}

// open returns a new reader of the output.
func (o heldOutput) open() *io.SectionReader {
	if o.section != nil {
		return io.NewSectionReader(o.section, 0, o.section.Size())
	}
	return io.NewSectionReader(bytes.NewReader(o.data), 0, int64(len(o.data)))
}

// An outcomeStore keeps the outcomes of chunks in a temporary file.
type outcomeStore struct {
	*sweep.Store
	large map[int]*io.SectionReader
}

func newOutcomeStore(dir string) (*outcomeStore, error) {
	store, err := sweep.NewStore(dir)
	return &outcomeStore{Store: store, large: map[int]*io.SectionReader{}}, err
}

func (s *outcomeStore) reset(chunks int) {
	s.Reset(chunks)
	clear(s.large)
}

// putOutput sets the outcome of a chunk to an output that readResult has returned for this store.
func (s *outcomeStore) putOutput(chunk int, output heldOutput) error {
	delete(s.large, chunk)
	if output.section != nil {
		s.large[chunk] = output.section
	}
	return s.Put(chunk, "", string(output.data))
}

// get returns the output of a chunk, or else the texts that Put has received for it.
func (s *outcomeStore) get(chunk int) (output *io.SectionReader, texts []string, err error) {
	texts, err = s.Get(chunk)
	switch {
	case len(texts) < 2 || texts[0] != "":
		return nil, texts, err
	case s.large[chunk] != nil:
		return heldOutput{section: s.large[chunk]}.open(), nil, nil
	}
	return io.NewSectionReader(strings.NewReader(texts[1]), 0, int64(len(texts[1]))), nil, nil
}

// readSection returns all of a section.
func readSection(section *io.SectionReader) ([]byte, error) {
	data := make([]byte, section.Size())
	_, err := io.ReadFull(section, data)
	return data, err
}
