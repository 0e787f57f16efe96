package sandbox

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
)

// A resumable module pauses now and then; see package framing. The child then waits, and the task's Keeper may read an
// image of the module's memory. A later run of the same task can begin with that image, in any sandbox and on any engine.
// Its result is that of an uninterrupted run.

// ErrImage means that the image from a task's Keeper is damaged or unreadable. The task has not run.
var ErrImage = errors.New("sandbox: the saved task cannot be restored")

// A Keeper saves a task at its pauses. Its methods are called on the goroutine of the run.
type Keeper interface {
	// Restore returns an image from a run of the same task, or nil to start from the input. The sandbox cannot detect
	// most damage, so the reader MUST then fail instead of returning io.EOF.
	Restore() io.ReadCloser
	// Paused is called at each pause. If it returns an error, the run ends with that error.
	Paused(*Pause) error
}

// A Pause describes a task that waits for its Keeper. It is valid during the call of Keeper.Paused.
type Pause struct {
	Sandbox  *Sandbox
	FuelUsed uint64 // including that of earlier runs
	Errors   string // as in Result, with the end of standard output

	ctx     context.Context
	failure error // the child has been stopped
}

// Image returns the image of the paused task, and its size in bytes.
func (p *Pause) Image() (io.Reader, int64, error) {
	header, err := p.exchange(frameSave)
	if err != nil {
		return nil, 0, err
	}
	pages, err := decodePageMap(header)
	if err != nil {
		return nil, 0, err
	}
	content := int64(pages.count()) * wasmPage
	return &imageReader{pause: p, part: header, left: content}, int64(len(header)) + content, nil
}

func (p *Pause) exchange(kind byte, parts ...[]byte) (reply []byte, _ error) {
	if p.failure == nil {
		reply, p.failure = p.Sandbox.exchange(p.ctx, kind, parts...)
	}
	return reply, p.failure
}

// An imageReader fetches an image from the child.
type imageReader struct {
	pause *Pause
	part  []byte // fetched and not yet read
	left  int64  // the bytes that have not been fetched
}

func (r *imageReader) Read(b []byte) (int, error) {
	if len(r.part) == 0 && r.left == 0 {
		return 0, io.EOF
	}
	if len(r.part) == 0 {
		part, err := r.pause.exchange(frameReadPages)
		if err != nil {
			return 0, err
		}
		if len(part) == 0 || int64(len(part)) > r.left {
			return 0, fmt.Errorf("%w: a part of an image has %d bytes", ErrProtocol, len(part))
		}
		r.part = part
		r.left -= int64(len(part))
	}
	n := copy(b, r.part)
	r.part = r.part[n:]
	return n, nil
}

// restore runs a task from an image. The caller holds s.token.
func (s *Sandbox) restore(ctx context.Context, t Task, module []byte, image io.Reader) (Result, error) {
	t.Shared = nil // The image contains it.
	t.Source = nil
	t.restores = true
	if err := s.prepareChild(ctx, t, module); err != nil {
		return Result{}, err
	}
	ctx, cancel := s.withLimit(ctx, t.Timeout)
	defer cancel()
	if _, err := s.exchange(ctx, frameRun, t.header()); err != nil { // The child pauses at once.
		return Result{}, fmt.Errorf("restore: %w", err)
	}
	p := &Pause{Sandbox: s, ctx: ctx}
	if err := p.sendImage(image); p.failure != nil {
		return Result{}, fmt.Errorf("restore: %w", p.failure)
	} else if err != nil {
		return Result{}, p.abandon(fmt.Errorf("%w: %w", ErrImage, err))
	}
	return s.runToEnd(ctx, t, frameContinue)
}

// sendImage replaces the memory of the paused instance. It reads the image to its end.
func (p *Pause) sendImage(image io.Reader) error {
	header := make([]byte, pageCountSize)
	if _, err := io.ReadFull(image, header); err != nil {
		return err
	}
	header = append(header, make([]byte, bitmapSize(min(binary.LittleEndian.Uint32(header), maxPages)))...)
	if _, err := io.ReadFull(image, header[pageCountSize:]); err != nil {
		return err
	}
	pages, err := decodePageMap(header)
	if err != nil {
		return err
	}
	if fits, err := p.exchange(frameRestore, header); err != nil || len(fits) == 0 {
		return errors.New("the memory has another size")
	}
	part := make([]byte, pagesPerFrame*wasmPage)
	for left := pages.count(); left > 0; left -= pagesPerFrame {
		part = part[:min(left, pagesPerFrame)*wasmPage]
		if _, err := io.ReadFull(image, part); err != nil {
			return err
		}
		if _, err := p.exchange(frameWritePages, part); err != nil {
			return err
		}
	}
	if _, err := io.ReadFull(image, part[:1]); err != io.EOF {
		return cmp.Or(err, errors.New("the image does not end after its last page"))
	}
	return nil
}

// abandon frees the paused instance, and returns cause.
func (p *Pause) abandon(cause error) error {
	_, _ = p.exchange(frameAbandon) // After a failure, the child has been stopped.
	return cause
}

// runToEnd sends a request that starts or continues a task, and serves the task's pauses. The caller holds s.token.
func (s *Sandbox) runToEnd(ctx context.Context, t Task, kind byte, parts ...[]byte) (Result, error) {
	defer s.group.endWake()
	c := s.child
	c.maxOutput = min(t.MaxOutput, s.cfg.MaxPayload)
	c.sink = t.Sink
	defer func() {
		c.maxOutput = 0
		c.sink = nil
	}()
	for {
		reply, err := s.exchange(ctx, kind, parts...)
		if err != nil {
			return Result{}, fmt.Errorf("run: %w", err)
		}
		r, err := s.decodeReply(ctx, t, reply)
		if err != nil || r.Status != paused {
			return r, err
		}
		if err := s.servePause(ctx, t, r); err != nil {
			return Result{}, err
		}
		kind = frameContinue
		parts = nil
	}
}

func (s *Sandbox) servePause(ctx context.Context, t Task, r Result) error {
	if t.Keeper == nil {
		s.stopChild()
		return fmt.Errorf("%w: a task without a keeper has paused", ErrProtocol)
	}
	s.pauses++
	s.group.setPaused(true)
	defer s.group.setPaused(false)
	p := &Pause{Sandbox: s, FuelUsed: r.FuelUsed, Errors: r.Errors, ctx: ctx}
	err := t.Keeper.Paused(p)
	switch {
	case p.failure != nil:
		return fmt.Errorf("save: %w", p.failure)
	case err != nil:
		return p.abandon(err)
	}
	return nil
}
