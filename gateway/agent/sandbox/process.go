package sandbox

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"time"
)

// child is a child process and the pipes to it. Only the goroutine that holds Sandbox.token may
// exchange frames with it, but any goroutine may call kill.
type child struct {
	cmd    *exec.Cmd
	group  *processGroup
	in     *os.File
	out    *os.File
	writer *bufio.Writer // joins the parts of a small request, so that the child wakes only once
	reader *bufio.Reader
	stderr *prefixBuffer
	loaded map[[32]byte]bool
	shared [32]byte // name of the shared data that the child holds

	maxOutput   uint64 // the output limit of the running task, in bytes, which bounds the next response
	sink        Sink   // that of the running task
	confinement Confinement
	exposed     bool // the child has received a module; maintained only if there is a cache

	exited chan struct{} // closed when the process has been reaped
}

// startChild starts a child process from a locked OS thread, which then waits for it. The
// parent-death signal fires when the forking thread exits, so that thread must live as long as the
// child.
func startChild(cfg Config, group *processGroup) (*child, error) {
	inRead, inWrite, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStart, err)
	}
	outRead, outWrite, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStart, errors.Join(err, inRead.Close(), inWrite.Close()))
	}
	c := &child{
		cmd:    exec.Command(cfg.Command[0], cfg.Command[1:]...),
		group:  group,
		in:     inWrite,
		out:    outRead,
		writer: bufio.NewWriter(requestWriter(inWrite)),
		reader: bufio.NewReaderSize(outRead, 64<<10),
		stderr: &prefixBuffer{},
		loaded: map[[32]byte]bool{},
		exited: make(chan struct{}),
	}
	c.cmd.Env = []string{} // The parent's environment may hold tokens.
	c.cmd.Dir = os.TempDir()
	c.cmd.Stdin = inRead
	c.cmd.Stdout = outWrite
	c.cmd.Stderr = c.stderr
	c.cmd.WaitDelay = time.Second

	started := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		prepare(c.cmd, cfg)
		if err := c.cmd.Start(); err != nil {
			started <- err
			return
		}
		defer close(c.exited)
		release, err := adopt(c.cmd.Process, cfg)
		if err == nil {
			defer release()
		} else {
			c.kill()
		}
		group.add(c.cmd.Process)
		defer group.remove(c.cmd.Process)
		started <- err
		_ = c.cmd.Wait() // the exit status is in ProcessState
	}()
	err = <-started
	err = errors.Join(err, inRead.Close(), outWrite.Close())
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrStart, errors.Join(err, inWrite.Close(), outRead.Close()))
	}
	return c, nil
}

func (c *child) alive() bool {
	select {
	case <-c.exited:
		return false
	default:
		return true
	}
}

// stop kills the process, reaps it and closes the pipes.
func (c *child) stop() {
	c.kill()
	<-c.exited
	_ = c.in.Close()
	_ = c.out.Close()
}

func (c *child) kill() { _ = c.cmd.Process.Kill() }

// roundTrip sends one request and reads its response. If ctx ends first, it kills the process and
// returns the context's cause.
func (c *child) roundTrip(ctx context.Context, kind byte, parts ...[]byte) ([]byte, error) {
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	release := context.AfterFunc(ctx, c.kill)
	reply, err := c.transfer(kind, parts...)
	if !release() {
		return nil, context.Cause(ctx)
	}
	return reply, err
}

func (c *child) transfer(kind byte, parts ...[]byte) ([]byte, error) {
	defer runtime.KeepAlive(parts) // The pipe may refer to their pages until the child has answered.
	if err := c.send(kind, parts...); err != nil {
		return nil, c.exitError(err)
	}
	answer, size, err := readHeader(c.reader)
	if err != nil {
		return nil, c.exitError(err)
	}
	wantsVerdict := kind == frameRun || kind == frameContinue || kind == noFrame
	limit := max(entryPart, c.maxOutput+maxVerdictPrefix)
	if answer == frameVerdict && wantsVerdict && c.sink != nil {
		return c.readVerdict(size, limit)
	}
	payload, err := readPayload(c.reader, nil, size, limit)
	if err != nil {
		return nil, c.exitError(err)
	}
	switch {
	case answer == frameError:
		return nil, decodeError(payload)
	case answer == frameVerdict && wantsVerdict, answer == frameDone && !wantsVerdict:
		return payload, nil
	}
	return nil, fmt.Errorf("%w: response %q to request %q", ErrProtocol, answer, kind)
}

func (c *child) send(kind byte, parts ...[]byte) error {
	if kind == noFrame {
		return nil
	}
	if err := writeFrame(c.writer, kind, parts...); err != nil {
		return err
	}
	return c.writer.Flush()
}

// exitError waits for a child whose pipe broke to exit, and returns an error that describes the
// cause.
func (c *child) exitError(pipeErr error) error {
	if errors.Is(pipeErr, ErrProtocol) {
		return pipeErr
	}
	c.awaitExit()
	stderr := c.stderr.String()
	switch {
	case mentionsMemory(stderr):
		return fmt.Errorf("%w: %s", ErrMemory, firstLine(stderr))
	case c.cmd.ProcessState.ExitCode() == exitCPU:
		return fmt.Errorf("%w: CPU time limit reached", ErrTimeout)
	case c.cmd.ProcessState.ExitCode() < 0:
		return fmt.Errorf("%w: %s", ErrKilled, c.cmd.ProcessState)
	}
	return fmt.Errorf("%w: %s: %s", ErrCrashed, c.cmd.ProcessState, firstLine(stderr))
}

// awaitExit gives a child that closed its pipe two seconds to exit before killing it, so that its
// exit code is preserved.
func (c *child) awaitExit() {
	grace := time.NewTimer(2 * time.Second)
	defer grace.Stop()
	select {
	case <-c.exited:
	case <-grace.C:
		c.kill()
		<-c.exited
	}
}

func mentionsMemory(text string) bool {
	for _, sign := range []string{
		"out of memory", "annot allocate memory", "memory allocation of", "failed to create new OS thread",
		"pthread_create failed", "address space collisions",
	} {
		if bytes.Contains([]byte(text), []byte(sign)) {
			return true
		}
	}
	return false
}

func firstLine(text string) string {
	line, _, _ := bytes.Cut([]byte(text), []byte("\n"))
	return string(line[:min(len(line), 256)])
}

// prefixBuffer keeps the first 4 KiB of the child's standard error, because Go prints the cause of
// a crash before the stack traces.
type prefixBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (t *prefixBuffer) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf.Write(p[:min(len(p), max(0, 4096-t.buf.Len()))])
	return len(p), nil
}

func (t *prefixBuffer) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.buf.String()
}
