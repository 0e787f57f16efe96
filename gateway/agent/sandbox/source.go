package sandbox

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"iter"
)

// A large input does not travel in the run frame. That frame has only its size, and the child answers when shardy_alloc
// has returned. The parts then go from the pipe straight into the module's memory, and frameContinue starts the task.

// maxInline is the size in bytes of the largest input in a run frame, and of the largest part of shared data. The child
// keeps a buffer of this size.
const maxInline = 4 * mebibyte

// Source is an input that is read only when a task starts from it.
type Source struct {
	Size uint64 // total bytes in all parts, at most Config.MaxPayload
	// Load yields the parts in order. It may be called again, and may reuse a part's buffer for the next part. The task
	// starts only after Load has returned, and an error from it fails the run. Load is not called if the module refuses
	// an input of that size.
	Load func(context.Context) iter.Seq2[[]byte, error]
}

// sourceOf returns an input that is in memory as a Source.
func sourceOf(input []byte) *Source {
	load := func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) { yield(input, nil) }
	}
	return &Source{Size: uint64(len(input)), Load: load}
}

// runFromSource runs a task that has a Source in a prepared child. The caller holds s.token.
func (s *Sandbox) runFromSource(ctx context.Context, t Task) (Result, error) {
	allocating, cancel := s.withLimit(ctx, t.Timeout)
	reply, err := s.exchange(allocating, frameRun, t.header(), binary.LittleEndian.AppendUint64(nil, t.Source.Size))
	cancel()
	if err != nil {
		return Result{}, fmt.Errorf("run: %w", err)
	}
	r, err := s.decodeReply(ctx, t, reply)
	if err != nil || r.Status != paused { // shardy_alloc has failed.
		return r, err
	}
	if err := s.sendSource(ctx, t.Source); err != nil {
		if s.child != nil {
			_, _ = s.exchange(ctx, frameAbandon) // After a failure, the child has been stopped.
		}
		return Result{}, fmt.Errorf("input: %w", err)
	}
	return s.awaitVerdict(ctx, t, frameContinue)
}

func (s *Sandbox) sendSource(ctx context.Context, x *Source) error {
	left := x.Size
	for part, err := range x.Load(ctx) {
		if err != nil {
			return err
		}
		if uint64(len(part)) > left {
			return fmt.Errorf("%w: the source has more than its %d bytes", ErrTask, x.Size)
		}
		left -= uint64(len(part))
		if _, err := s.exchange(ctx, frameInput, part); err != nil {
			return err
		}
	}
	if left > 0 {
		return fmt.Errorf("%w: the source has %d bytes, want %d", ErrTask, x.Size-left, x.Size)
	}
	return nil
}

// serveInput fills a part of the module's memory with the input of r, and returns when the task is to start.
func (s *childServer) serveInput(r runRequest, to []byte) error {
	err := s.send(frameVerdict, s.verdict(r, Result{Status: paused})...)
	for err == nil {
		if err := limitCPU(transferSeconds); err != nil {
			return err
		}
		kind, size, failure := s.receiveInto(to)
		switch {
		case failure != nil:
			return fmt.Errorf("%w: %w", errPipe, failure)
		case kind == frameAbandon:
			return errAbandoned
		case kind == frameContinue && len(to) == 0:
			return limitRun(r.seconds)
		case kind != frameInput:
			return fmt.Errorf("%w: request %q during an input", ErrProtocol, kind)
		}
		to = to[size:]
		err = s.send(frameDone)
	}
	return err
}

// receiveInto waits for the next request, and reads its payload into the start of a buffer.
func (s *childServer) receiveInto(to []byte) (kind byte, size uint32, err error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	kind, size, err = readHeader(s.in)
	if err != nil {
		return 0, 0, err
	}
	if uint64(size) > uint64(len(to)) {
		return 0, 0, fmt.Errorf("%w: frame of %d bytes, limit %d", ErrProtocol, size, len(to))
	}
	_, err = io.ReadFull(s.in, to[:size])
	return kind, size, err
}
