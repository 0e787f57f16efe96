package sandbox

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"
)

// Waking the child and the parent costs more than a tiny task does, so one request can carry several tasks. The child
// runs them in order, each from the state of a new instance and with its own fuel, until the batch ends. That happens
// when a task is the last, fails or has a large output, and after BatchTime at the latest. The child then reports the
// results so far, and starts no further task. The task in progress continues as if it had been sent alone.
//
// A long task therefore delays the others in its batch by at most BatchTime, and they do not share its fate.

const (
	// BatchTime is the time after which a batch ends.
	BatchTime = 20 * time.Millisecond
	// BatchBytes limits the total input of a batch, and the results that it holds back.
	BatchBytes = 64 << 10
)

// A Batch supplies the tasks that may follow the first one of [Sandbox.RunBatch]. Its methods are called on the
// goroutine of RunBatch, and MUST NOT use the sandbox.
type Batch interface {
	// Take is called at most once, when the child is ready. The tasks that it returns use the Module and Shared of
	// the first task, and start from their inputs.
	Take() []Task
	// End is called once if Take has returned any task. With the first task at index 0, the tasks before
	// len(results) have finished, the one at that index is in progress, and the later ones will not run.
	End(results []Result)
}

// takeBatch returns the first task and its followers, up to the first one that is invalid or exceeds BatchBytes. It
// returns nil if the first task runs alone, and b needs no further call then.
func (s *Sandbox) takeBatch(first Task, b Batch) []Task {
	if b == nil {
		return nil
	}
	followers := b.Take()
	if len(followers) == 0 {
		return nil
	}
	tasks := append(make([]Task, 0, 1+len(followers)), first)
	size := len(first.Input)
	for _, t := range followers {
		t.Module = first.Module
		t.Shared = first.Shared
		t, err := s.checkTask(t)
		size += frameHeaderSize + runHeaderSize + len(t.Input)
		if err != nil || t.Source != nil || t.Sink != nil || size > BatchBytes {
			break
		}
		tasks = append(tasks, t)
	}
	if len(tasks) == 1 {
		b.End(nil)
		return nil
	}
	return tasks
}

// sendBatch sends a batch and waits for its end. It returns fewer results than there are tasks, and the child owes the
// response to the next task. After an error, there is no child. The caller holds s.token.
func (s *Sandbox) sendBatch(ctx context.Context, tasks []Task) ([]Result, error) {
	var request bytes.Buffer
	for _, t := range tasks {
		_ = writeFrame(&request, frameRun, t.header(), t.Input) // Writing to memory cannot fail.
	}
	ctx, cancel := s.withLimit(ctx, tasks[0].Timeout)
	defer cancel()
	reply, err := s.exchange(ctx, frameBatch, request.Bytes())
	if err != nil {
		s.stopChild()
		return nil, err
	}
	results, err := s.decodeBatch(ctx, tasks, reply)
	if err != nil {
		s.stopChild()
	}
	return results, err
}

func (s *Sandbox) decodeBatch(ctx context.Context, tasks []Task, reply []byte) ([]Result, error) {
	verdicts, err := splitFrames(reply, frameVerdict)
	if err != nil {
		return nil, err
	}
	if len(verdicts) >= len(tasks) {
		return nil, fmt.Errorf("%w: %d early verdicts for %d tasks", ErrProtocol, len(verdicts), len(tasks))
	}
	results := make([]Result, len(verdicts))
	for i, verdict := range verdicts {
		// The copy keeps an output from holding the whole response in memory.
		results[i], err = s.decodeReply(ctx, tasks[i], bytes.Clone(verdict))
		if err != nil {
			return nil, err
		}
		if results[i].Status == paused {
			return nil, fmt.Errorf("%w: a finished task has paused", ErrProtocol)
		}
	}
	return results, nil
}

// runBatch serves a frameBatch inside the child.
func (s *childServer) runBatch(payload []byte) error {
	requests, err := splitFrames(payload, frameRun)
	if err != nil {
		return err
	}
	runs := make([]runRequest, len(requests))
	var seconds uint32
	for i, request := range requests {
		runs[i], err = s.decodeRun(request)
		if err != nil {
			return err
		}
		seconds = max(seconds, runs[i].seconds)
	}
	if err := limitRun(seconds); err != nil {
		return err
	}
	held := &heldVerdicts{server: s, deadline: time.Now().Add(BatchTime)}
	timer := time.AfterFunc(BatchTime, held.expire)
	defer timer.Stop()
	for i, r := range runs {
		continues := false
		r.onPause = func(m memory, v Result) error {
			held.end()
			return s.servePause(r, m, v)
		}
		err := s.engine.run(r, func(v Result) error {
			verdict := s.verdict(r, v)
			continues = i+1 < len(runs) && held.add(verdict)
			if continues {
				return nil
			}
			held.end()
			return s.send(frameVerdict, verdict...)
		})
		if !continues {
			held.end()
			return s.reportFailure(err)
		}
	}
	return fmt.Errorf("%w: empty batch", ErrProtocol)
}

// heldVerdicts collects the verdicts of a batch until it ends. Until then, mu also guards server.out, because the
// timer writes there while a module runs.
type heldVerdicts struct {
	server   *childServer
	deadline time.Time

	mu     sync.Mutex
	frames bytes.Buffer // guarded by mu
	ended  bool         // guarded by mu
}

// add holds a verdict back, and reports false if the batch has to end instead.
func (h *heldVerdicts) add(verdict [][]byte) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ended || h.frames.Len()+frameHeaderSize+payloadSize(verdict) > BatchBytes || time.Now().After(h.deadline) {
		return false
	}
	_ = writeFrame(&h.frames, frameVerdict, verdict...) // Writing to memory cannot fail.
	return true
}

// end ends the batch, if it has not ended. It does not flush, because the response to the last task follows at once.
func (h *heldVerdicts) end() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.endLocked()
}

// expire ends the batch while a task is still running.
func (h *heldVerdicts) expire() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.ended {
		h.endLocked()
		_ = h.server.out.Flush() // The writer keeps an error for the next response.
	}
}

func (h *heldVerdicts) endLocked() {
	if !h.ended {
		h.ended = true
		_ = writeFrame(h.server.out, frameDone, h.frames.Bytes()) // The writer keeps an error for the next response.
	}
}
