package gpu

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// child is the process that loads the library, with the pipes for its requests and responses.
type child struct {
	cmd          *exec.Cmd
	stdin        io.WriteCloser
	responsePipe *os.File
	requests     *gob.Encoder
	responses    *gob.Decoder
	output       prefixBuffer
	exited       chan struct{} // closed when the process has been reaped
}

// startChild starts a child process. Responses use a separate pipe, because drivers may write to
// standard output.
func startChild(cfg Config) (*child, error) {
	from, out, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	c := &child{
		cmd:          exec.Command(cfg.Command[0], append(cfg.Command[1:], cfg.Library)...),
		responsePipe: from,
		exited:       make(chan struct{}),
	}
	// Drivers read many variables, so only Shardy's own, which may hold secrets, are withheld.
	c.cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "SHARDY_") })
	c.cmd.ExtraFiles = []*os.File{out}
	c.cmd.Stdout = &c.output
	c.cmd.Stderr = &c.output
	c.stdin, err = c.cmd.StdinPipe()
	if err == nil {
		err = c.cmd.Start()
	}
	_ = out.Close()
	if err != nil {
		return nil, errors.Join(err, from.Close())
	}
	go func() {
		_ = c.cmd.Wait() // the exit status is in ProcessState
		close(c.exited)
	}()
	c.requests, c.responses = gob.NewEncoder(c.stdin), gob.NewDecoder(from)
	return c, nil
}

// Answers returns the pipe to which a child process writes its responses. Call it only in the
// child.
func Answers() *os.File { return os.NewFile(3, "answers") }

func (c *child) alive() bool {
	select {
	case <-c.exited:
		return false
	default:
		return true
	}
}

func (c *child) kill() { _ = c.cmd.Process.Kill() }

// stop kills the process and reaps it.
func (c *child) stop() {
	c.kill()
	<-c.exited
	_ = c.stdin.Close()
	_ = c.responsePipe.Close()
}

// receive waits for a response. If ctx ends first, it kills the process and returns the context's
// cause.
func (c *child) receive(ctx context.Context) (a response, err error) {
	err = c.exchange(ctx, func() error { return c.responses.Decode(&a) })
	return a, err
}

func (c *child) roundTrip(ctx context.Context, r request) (a response, err error) {
	err = c.exchange(ctx, func() error {
		if err := c.requests.Encode(r); err != nil {
			return err
		}
		return c.responses.Decode(&a)
	})
	return a, err
}

func (c *child) exchange(ctx context.Context, transfer func() error) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	release := context.AfterFunc(ctx, c.kill)
	err := transfer()
	if !release() {
		return context.Cause(ctx)
	}
	if err == nil {
		return nil
	}
	c.kill() // the pipe is broken, but the process may still be running
	<-c.exited
	return fmt.Errorf("the GPU driver process exited: %s: %s", c.cmd.ProcessState, c.output.String())
}

// prefixBuffer keeps the first 4 KiB of a child's output, because drivers print the cause of a
// crash before the stack traces. It is read only after the process has been reaped.
type prefixBuffer struct{ text []byte }

func (o *prefixBuffer) Write(p []byte) (int, error) {
	o.text = append(o.text, p[:min(len(p), 4096-len(o.text))]...)
	return len(p), nil
}

func (o *prefixBuffer) String() string {
	text := string(o.text)
	if _, why, ok := strings.Cut(text, " panicked at "); ok { // a Rust panic in wgpu-native
		text = why
	}
	if text == "" {
		return "no output"
	}
	text = strings.Join(strings.Fields(text), " ")
	return text[:min(len(text), 256)]
}
