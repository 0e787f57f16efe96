// Package gpu runs kernels on a GPU through wgpu-native, a library that implements webgpu.h.
//
// The library and the driver run in a child process, which is replaced when it crashes or times
// out, so they cannot harm the caller. Every output comes from the GPU: there is no CPU fallback,
// and a failure is returned with its cause. Outputs are not checked, so callers should test a GPU
// before they rely on it.
package gpu

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wgsl"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// ErrClosed is returned by the methods of a closed GPU.
var ErrClosed = errors.New("the GPU is closed")

// Name is the library's description of a GPU. Each field is a short line of text and may be empty.
type Name struct{ Vendor, Architecture, Description string }

// sanitizeName reduces text to at most 64 printable ASCII characters, as a worker profile requires.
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

// Config configures a GPU. Library is required.
type Config struct {
	Library string // a path, or a name that the system's dynamic loader can find
	// Command starts the child process; Library is appended to it. Default: this executable and
	// [Argument].
	Command []string
}

// GPU is a GPU of this machine. Its methods are safe for concurrent use, and kernels run one at a
// time.
type GPU struct {
	Name Name

	cfg        Config
	token      chan struct{} // a lock that guards child; receive to acquire it, send to release it
	child      *child        // if nil, the next run starts one
	closed     context.Context
	markClosed context.CancelCauseFunc
}

// Open starts a child process that loads the library and opens the highest-performance GPU that it
// finds.
func Open(ctx context.Context, cfg Config) (*GPU, error) {
	if cfg.Library == "" {
		return nil, errors.New("no library is configured")
	}
	if runtime.GOOS == "windows" {
		return nil, errors.New("GPU libraries are not supported on Windows: open the orchestrator's /join page in a browser to use the GPU")
	}
	if len(cfg.Command) == 0 {
		self, err := sandbox.Self()
		if err != nil {
			return nil, err
		}
		cfg.Command = []string{self, Argument}
	}
	// Make an existing file's path absolute, or the dynamic loader would search its own directories
	// for it.
	if _, err := os.Stat(cfg.Library); err == nil {
		cfg.Library, err = filepath.Abs(cfg.Library)
		if err != nil {
			return nil, err
		}
	}
	c := &GPU{cfg: cfg, token: make(chan struct{}, 1)}
	c.closed, c.markClosed = context.WithCancelCause(context.Background())
	var err error
	c.Name, err = c.start(ctx)
	if err != nil {
		return nil, err
	}
	c.token <- struct{}{}
	return c, nil
}

// startTimeout limits the start of a child process. It is generous because the machine may be busy.
const startTimeout = 2 * time.Minute

// start starts a child process and returns the GPU's name. The caller must have exclusive use of
// c.child.
func (c *GPU) start(ctx context.Context) (Name, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout,
		errors.New("the library did not answer within "+startTimeout.String()))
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
	return Name{
		Vendor:       sanitizeName(a.Name.Vendor),
		Architecture: sanitizeName(a.Name.Architecture),
		Description:  sanitizeName(a.Name.Description),
	}, nil
}

// Compute runs k on an input of exactly k.Input() bytes, and returns the output and the time that
// the GPU took. An error means that the GPU failed, not that the kernel is faulty. If ctx ends, the
// child process is killed.
func (c *GPU) Compute(ctx context.Context, k *Kernel, input []byte) (output []byte, took time.Duration, err error) {
	if len(input) != k.Input() {
		return nil, 0, fmt.Errorf("the kernel needs an input of %d bytes, got %d", k.Input(), len(input))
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
	if c.child != nil && !c.child.alive() { // The operating system may have killed the child while it was idle.
		c.child.stop()
		c.child = nil
	}
	if c.child == nil {
		if _, err := c.start(ctx); err != nil {
			return nil, 0, err
		}
	}
	a, err := c.child.roundTrip(ctx, request{Kernel: k.text, Input: input})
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
		return nil, 0, fmt.Errorf("the GPU returned %d bytes, want %d", len(a.Output), k.Output())
	}
	return a.Output, a.Took, nil
}

// Run is like Compute, but takes a parsed kernel instead of one that was read from a module.
func (c *GPU) Run(ctx context.Context, k *wgsl.Kernel, input []byte) (output []byte, took time.Duration, err error) {
	_, module, _ := k.Twin()
	read := Read(module)
	if read == nil {
		return nil, 0, errors.New("the kernel exceeds a limit that applies to all GPUs")
	}
	return c.Compute(ctx, read, input)
}

// Close kills the child process. A run in progress, and every later one, returns [ErrClosed].
func (c *GPU) Close() {
	c.markClosed(ErrClosed)
	<-c.token
	defer func() { c.token <- struct{}{} }()
	if c.child != nil {
		c.child.stop()
		c.child = nil
	}
}
