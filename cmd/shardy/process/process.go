// Package process runs orchestrators, log servers and workers as child processes, for the commands
// and tests that run the whole system on one machine.
//
// [Group.Stop] ends all processes of a group. On Linux they are also killed if the parent process
// dies. Processes that exit are not restarted.
package process

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// ErrExited reports that a process exited before it was ready.
var ErrExited = errors.New("process exited")

// A Group is a set of child processes that run the same binary.
type Group struct {
	Binary string // defaults to the running executable
	LogDir string // directory in which each process writes NAME.log

	mu    sync.Mutex
	procs []*Process
}

// A Process is a member of a [Group].
type Process struct {
	Name string

	cmd  *exec.Cmd
	done chan struct{} // closed once the process has been reaped
	err  error         // result of Wait; valid after done is closed
}

// Start runs the binary with the given arguments. Its output is appended to NAME.log in LogDir.
func (g *Group) Start(name string, args ...string) (*Process, error) {
	binary := g.Binary
	if binary == "" {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		binary = self
	}
	log, err := os.OpenFile(filepath.Join(g.LogDir, name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	p := &Process{Name: name, cmd: exec.Command(binary, args...), done: make(chan struct{})}
	p.cmd.Stdout, p.cmd.Stderr = log, log
	p.cmd.SysProcAttr = dieWithParent()
	if err := p.start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.procs = append(g.procs, p)
	return p, nil
}

// start forks the process from a locked thread that then waits for it to exit. This is necessary
// because the parent-death signal is sent when the forking thread exits, not when the parent
// process does.
func (p *Process) start() error {
	started := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := p.cmd.Start()
		started <- err
		if err == nil {
			p.err = p.cmd.Wait()
			close(p.done)
		}
	}()
	return <-started
}

// Stop sends SIGTERM to all processes, newest first, and kills those that are still running after
// the grace period.
func (g *Group) Stop(grace time.Duration) {
	g.mu.Lock()
	procs := g.procs
	g.procs = nil
	g.mu.Unlock()
	for _, proc := range slices.Backward(procs) {
		proc.Signal(syscall.SIGTERM)
	}
	timer := time.NewTimer(grace)
	defer timer.Stop()
	expired := false
	for _, p := range procs {
		if !expired {
			select {
			case <-p.done:
				continue
			case <-timer.C:
				expired = true
			}
		}
		p.Kill()
	}
}

// Pid returns the process ID.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Done returns a channel that is closed when the process has exited.
func (p *Process) Done() <-chan struct{} { return p.done }

// Signal sends a signal to the process. It does nothing if the process has already exited.
// Windows has no SIGTERM, so there it kills the process.
func (p *Process) Signal(s syscall.Signal) {
	if runtime.GOOS == "windows" && s == syscall.SIGTERM {
		s = syscall.SIGKILL
	}
	select {
	case <-p.done:
	default:
		_ = p.cmd.Process.Signal(s) // the process may have exited in the meantime
	}
}

// Kill kills the process and waits until it has been reaped.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.done
}

// Stop sends SIGTERM and waits for the process to exit. If ctx ends first, it kills the process.
func (p *Process) Stop(ctx context.Context) error {
	p.Signal(syscall.SIGTERM)
	select {
	case <-p.done:
		return p.err
	case <-ctx.Done():
		p.Kill()
		return fmt.Errorf("%s did not stop: %w", p.Name, context.Cause(ctx))
	}
}

// AwaitFile waits until the named file contains a complete line, and returns that line. It polls
// every few milliseconds, and fails if the process exits first.
func (p *Process) AwaitFile(ctx context.Context, name string) (string, error) {
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for {
		if data, err := os.ReadFile(name); err == nil {
			if line, _, whole := strings.Cut(string(data), "\n"); whole {
				return line, nil
			}
		}
		select {
		case <-tick.C:
		case <-p.done:
			return "", fmt.Errorf("%w: %s: %v", ErrExited, p.Name, p.err)
		case <-ctx.Done():
			return "", fmt.Errorf("%s: %w", p.Name, context.Cause(ctx))
		}
	}
}

// LastLines returns up to the last n lines of a process's log, for display.
func (g *Group) LastLines(name string, n int) []string {
	f, err := os.Open(filepath.Join(g.LogDir, name+".log"))
	if err != nil {
		return nil
	}
	defer f.Close()
	const window = 64 << 10
	if size, err := f.Seek(0, io.SeekEnd); err == nil {
		_, _ = f.Seek(max(0, size-window), io.SeekStart)
	}
	var lines []string
	s := bufio.NewScanner(f)
	s.Buffer(nil, window)
	for s.Scan() {
		lines = append(lines, s.Text())
	}
	return lines[max(0, len(lines)-n):]
}
