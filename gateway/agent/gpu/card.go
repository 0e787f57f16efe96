// Package gpu computes kernels on a graphics card that a library with the interface webgpu.h reaches.
//
// It promises that drivers harm nobody but a child process, which is replaced when it crashes or overruns, and that a result is the
// card's: whoever gets none hears why. It does not promise that the result is right; who uses a card tests it first.
package gpu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/admission/kernel"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// ErrClosed is the answer of a card that was closed.
var ErrClosed = errors.New("the graphics card is closed")

// Name is what a library says of a card, in short lines; all of it may be empty.
type Name struct{ Vendor, Architecture, Description string }

// line is what a profile may say.
func sanitizeName(text string) string {
	text = strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return -1
		}
		return r
	}, text)
	return text[:min(len(text), 64)]
}

func (n Name) String() string {
	return strings.Join(strings.Fields(n.Vendor+" "+n.Architecture+" "+n.Description), " ")
}

// Config of a card. Library is needed.
type Config struct {
	Library string   // a file, or a name that the system's loader finds
	Command []string // starts the child, with the library behind it. Default: this executable and [Argument]
}

// Card is a graphics card of this machine. Its methods may be called from any goroutine; runs take turns.
type GPU struct {
	Name Name

	cfg        Config
	token      chan struct{} // holds one token; its holder alone touches the child
	child      *child        // nil: the next run starts one
	closed     context.Context
	markClosed context.CancelCauseFunc
}

// Open starts a child that loads the library and opens the best card that it finds.
func Open(ctx context.Context, cfg Config) (*GPU, error) {
	if cfg.Library == "" {
		return nil, errors.New("no library is named")
	}
	if len(cfg.Command) == 0 {
		self, err := sandbox.Self()
		if err != nil {
			return nil, err
		}
		cfg.Command = []string{self, Argument}
	}
	if _, err := os.Stat(cfg.Library); err == nil { // the loader looks for names without a folder in its own
		if cfg.Library, err = filepath.Abs(cfg.Library); err != nil {
			return nil, err
		}
	}
	c := &GPU{cfg: cfg, token: make(chan struct{}, 1)}
	c.closed, c.markClosed = context.WithCancelCause(context.Background())
	var err error
	if c.Name, err = c.start(ctx); err != nil {
		return nil, err
	}
	c.token <- struct{}{}
	return c, nil
}

// patience bounds the start of a child: a busy machine takes its time.
const startTimeout = 2 * time.Minute

// start starts a child. The caller has the turn.
func (c *GPU) start(ctx context.Context) (Name, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, errors.New("the library did not answer within "+startTimeout.String()))
	defer cancel()
	child, err := startChild(c.cfg)
	if err != nil {
		return Name{}, err
	}
	a, err := child.receive(ctx)
	if err == nil && a.Failure != "" {
		err = errors.New(a.Failure)
	}
	if err != nil {
		child.stop()
		return Name{}, err
	}
	c.child = child
	return Name{sanitizeName(a.Name.Vendor), sanitizeName(a.Name.Architecture), sanitizeName(a.Name.Description)}, nil
}

// Compute computes a kernel over an input of its length, and tells how long the card took. An error says that the card did not do it,
// and nothing about the kernel. When ctx ends, the child is killed.
func (c *GPU) Compute(ctx context.Context, k *Kernel, input []byte) (output []byte, took time.Duration, err error) {
	if len(input) != k.Input() {
		return nil, 0, fmt.Errorf("the kernel takes %d bytes at a time, not %d", k.Input(), len(input))
	}
	select {
	case <-c.token:
	case <-ctx.Done():
		return nil, 0, context.Cause(ctx)
	}
	defer func() { c.token <- struct{}{} }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(c.closed, func() { cancel(ErrClosed) })()
	if err := context.Cause(c.closed); err != nil {
		return nil, 0, err
	}
	if c.child != nil && !c.child.alive() { // the system may have killed it when it had nothing to do
		c.child.stop()
		c.child = nil
	}
	if c.child == nil {
		if _, err := c.start(ctx); err != nil {
			return nil, 0, err
		}
	}
	a, err := c.child.roundTrip(ctx, request{k.text, input})
	if err != nil || a.Lost {
		c.child.stop()
		c.child = nil
	}
	switch {
	case err != nil:
		return nil, 0, err
	case a.Failure != "":
		return nil, 0, errors.New(a.Failure)
	case len(a.Output) != k.Output():
		return nil, 0, fmt.Errorf("the graphics card returned %d bytes, not %d", len(a.Output), k.Output())
	}
	return a.Output, a.Took, nil
}

// Run is Compute for a kernel that was not read from a module.
func (c *GPU) Run(ctx context.Context, k *kernel.Kernel, input []byte) (output []byte, took time.Duration, err error) {
	_, module, _ := k.Twin()
	read := Read(module)
	if read == nil {
		return nil, 0, errors.New("the kernel has more of something than every card can do")
	}
	return c.Compute(ctx, read, input)
}

// Close kills the child. A run under way returns [ErrClosed], and so does every later one.
func (c *GPU) Close() {
	c.markClosed(ErrClosed)
	<-c.token
	defer func() { c.token <- struct{}{} }()
	if c.child != nil {
		c.child.stop()
		c.child = nil
	}
}
