package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"
)

// These are the process groups whose resource use is measured separately, in addition to
// clientGroup.
const (
	serverGroup = "server"
	workerGroup = "worker"
)

const (
	readyWord    = "READY"
	answerWord   = "ANSWER"
	readyTimeout = 60 * time.Second
	stopTimeout  = 15 * time.Second
)

var errChild = errors.New("child process")

// child is a copy of this program that runs in another role. It prints READY and an optional word
// on its standard output, and then answers each line of its standard input with one line. It exits
// when its standard input is closed, which also happens if the parent dies.
type child struct {
	name    string
	log     string // path of the file that receives its output
	cmd     *exec.Cmd
	stdin   io.WriteCloser
	ready   chan string
	answers chan string
	ended   chan struct{} // closed when the process has exited and been reaped
	err     error         // result of Wait; valid after ended is closed
}

// spawn starts a copy of this program with the given arguments, and appends its output to logFile.
func spawn(name, logFile string, args ...string) (*child, error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("locate the executable: %w", err)
	}
	out, err := os.OpenFile(logFile, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, err
	}
	c := &child{
		name: name, log: logFile, cmd: exec.Command(exe, args...),
		ready: make(chan string, 1), answers: make(chan string, 1), ended: make(chan struct{}),
	}
	c.cmd.Stderr = out
	c.cmd.Env = append(os.Environ(), childEnv+"=1")
	stdout, err := c.pipes()
	if err == nil {
		err = c.cmd.Start()
	}
	if err != nil {
		_ = out.Close()
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	go c.watch(stdout, out)
	return c, nil
}

func (c *child) pipes() (io.Reader, error) {
	var err error
	if c.stdin, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	return c.cmd.StdoutPipe()
}

func (c *child) watch(stdout io.Reader, out *os.File) {
	var once sync.Once
	lines := bufio.NewScanner(stdout)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		if rest, ok := strings.CutPrefix(lines.Text(), readyWord); ok {
			once.Do(func() { c.ready <- strings.TrimSpace(rest) })
		}
		if rest, ok := strings.CutPrefix(lines.Text(), answerWord); ok {
			select {
			case c.answers <- strings.TrimSpace(rest):
			default: // No request is pending.
			}
		}
		_, _ = fmt.Fprintln(out, lines.Text())
	}
	c.err = c.cmd.Wait()
	_ = out.Close()
	close(c.ended)
}

func (c *child) pid() int { return c.cmd.Process.Pid }

// await waits until the child is ready and returns the word that follows READY.
func (c *child) await(ctx context.Context) (string, error) {
	late := time.NewTimer(readyTimeout)
	defer late.Stop()
	select {
	case word := <-c.ready:
		return word, nil
	case <-c.ended:
		return "", fmt.Errorf("%w %s exited before it was ready (%v): %s", errChild, c.name, c.err, c.tail())
	case <-late.C:
		return "", fmt.Errorf("%w %s was not ready in time: %s", errChild, c.name, c.tail())
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// ask sends the child a line and returns its answer.
func (c *child) ask(ctx context.Context, line string) (string, error) {
	if _, err := fmt.Fprintln(c.stdin, line); err != nil {
		return "", fmt.Errorf("%w %s: %w", errChild, c.name, err)
	}
	select {
	case answer := <-c.answers:
		return answer, nil
	case <-c.ended:
		return "", fmt.Errorf("%w %s exited (%v): %s", errChild, c.name, c.err, c.tail())
	case <-ctx.Done():
		return "", context.Cause(ctx)
	}
}

// tail returns the end of the child's output.
func (c *child) tail() string {
	const most = 2000
	text, err := os.ReadFile(c.log)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-most):])
}

// stop asks the child to exit, and kills it after stopTimeout.
func (c *child) stop() {
	_ = c.stdin.Close()
	select {
	case <-c.ended:
		return
	case <-time.After(stopTimeout):
	}
	c.kill()
}

// kill sends SIGKILL and waits for the child to exit.
func (c *child) kill() {
	_ = c.cmd.Process.Kill()
	<-c.ended
}

// childEnv is set in the environment of child processes, so that a test binary can detect that it
// was started as one.
const childEnv = "SHARDY_BENCH_ROLE"

// serveAs reports to the parent that this process is ready, and answers the parent's commands until
// standard input is closed.
func serveAs(word string, answer func(line string) string) {
	fmt.Println(readyWord, word)
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		fmt.Println(answerWord, answer(lines.Text()))
	}
}
