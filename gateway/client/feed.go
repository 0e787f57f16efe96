package client

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/manifest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// These constants divide an input into parts, each of which is added to the pipeline in one call.
// The division depends only on the sizes of the chunks, so that a repeated run submits the same parts.
const (
	maxPartChunks  = 4096
	maxInlineChunk = 16 << 10  // a larger chunk is uploaded on its own, and the part refers to it
	maxInlineBytes = 768 << 10 // of all inline chunks of a part; it fits the default limit of proxies
	// A part also ends once it has minPartBytes and a partGrowth-th of the chunks before it. Work on
	// large chunks thus starts early, and a million of them make only a few thousand parts.
	minPartBytes = 2 << 20
	partGrowth   = 256
)

// A feed supplies a pipeline with its input, one part at a time. Only one goroutine at a time may
// read from it.
type feed struct {
	uploader *uploader

	pull func() (Chunk, bool)
	stop func()
	next Chunk // pulled ahead, to tell whether a part is the last
	more bool  // next is valid

	chunks uint32 // the number of chunks that were taken
	bytes  uint64 // their total size
}

// A part is a run of consecutive chunks. Its inputs are complete when the uploads have ended.
type part struct {
	request *operatorv1.AddChunksRequest
	uploads *uploads
	err     error // why the part is incomplete
}

func newFeed(u *uploader, chunks iter.Seq[Chunk]) *feed {
	f := &feed{uploader: u}
	f.pull, f.stop = iter.Pull(chunks)
	f.next, f.more = f.pull()
	return f
}

// advance counts the next chunk as taken, and pulls the one after it.
func (f *feed) advance() {
	f.chunks, f.bytes = f.chunks+1, f.bytes+uint64(f.next.Size)
	f.next, f.more = f.pull()
}

// nextPart takes the chunks of the next part and starts their uploads. The feed must have more.
func (f *feed) nextPart(ctx context.Context) part {
	p := part{request: &operatorv1.AddChunksRequest{First: f.chunks}, uploads: f.uploader.begin(ctx)}
	firstByte, inlineBytes := f.bytes, 0
	for full := false; f.more && !full; {
		inline := f.next.Size <= maxInlineChunk
		if inline {
			inlineBytes += f.next.Size
		}
		in, err := p.uploads.add(f.next, inline)
		if err != nil {
			p.err = err
			return p
		}
		p.request.Inputs = append(p.request.Inputs, in)
		f.advance()
		n := len(p.request.Inputs)
		full = n == maxPartChunks || inlineBytes >= maxInlineBytes || f.bytes-firstByte >= minPartBytes && n >= int(p.request.First)/partGrowth
	}
	p.request.More, p.err = f.more, p.uploads.flush()
	return p
}

// wait waits for the part's uploads, and returns an error unless the part is complete.
func (p part) wait() error { return cmp.Or(p.uploads.wait(), p.err) }

// inlineBytes returns the size of the chunks that travel in the part's request.
func (p part) inlineBytes() (n uint64) {
	for _, in := range p.request.Inputs {
		n += uint64(len(in.Data))
	}
	return n
}

// skip takes the chunks of a part that an earlier run has added, and checks that they are the same.
func (f *feed) skip(ctx context.Context, known *eventv1.ChunkPart) error {
	var refs []*eventv1.BlobRef
	firstChunk, firstByte := f.chunks, f.bytes
	for f.more && f.chunks-firstChunk < known.Chunks {
		ref, err := hashChunk(ctx, f.next)
		if err != nil {
			return err
		}
		refs = append(refs, ref)
		f.advance()
	}
	own, err := manifest.Identify(refs)
	if err != nil {
		return err
	}
	if !proto.Equal(own, known) {
		return connect.NewError(connect.CodeAlreadyExists, fmt.Errorf(
			"this request ID was already used with an input that differs in the chunks %d to %d: use another one", firstChunk, firstChunk+known.Chunks-1,
		))
	}
	f.uploader.progress(f.bytes-firstByte, true)
	return nil
}

// produce sends the parts that follow the known ones, up to the end of the input or the first error.
func (f *feed) produce(ctx context.Context, known []*eventv1.ChunkPart, parts chan<- part) {
	defer f.stop()
	var err error
	for i := 0; i < len(known) && err == nil && ctx.Err() == nil; i++ {
		err = f.skip(ctx, known[i])
	}
	for more := true; more; {
		// If the earlier run has added every chunk, this empty part confirms that its input ends there too.
		p := part{request: &operatorv1.AddChunksRequest{First: f.chunks}, err: err}
		if err == nil && f.more {
			p = f.nextPart(ctx)
		}
		more = p.err == nil && p.request.More
		select {
		case parts <- p:
		case <-ctx.Done():
			return
		}
	}
}

// addRest adds the remaining parts to a pipeline, and ends its input. known lists the parts after
// the first that the pipeline already has. The uploads of several parts overlap with each other, and
// with the call that adds the previous one.
//
// After an error, the goroutine that reads the input may outlive the call, because a read of a pipe
// cannot be interrupted.
func (f *feed) addRest(ctx context.Context, id string, known []*eventv1.ChunkPart) error {
	ctx, cancel := context.WithCancel(ctx)
	defer f.uploader.close()
	defer cancel()
	f.uploader.pipeline = id
	parts := make(chan part, parallelUploads)
	go f.produce(ctx, known, parts)
	for {
		var p part
		select {
		case p = <-parts:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := p.wait(); err != nil {
			return err
		}
		p.request.Id = id
		err := f.uploader.retry(ctx, func(ctx context.Context) error {
			_, err := f.uploader.client.AddChunks(ctx, p.request)
			return err
		})
		if err != nil || !p.request.More {
			return err
		}
		f.uploader.progress(p.inlineBytes(), false)
	}
}
