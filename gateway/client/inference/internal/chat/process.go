package chat

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
)

// A process is the parent's handle of a child.
type process struct {
	cmd      *exec.Cmd
	requests *gob.Encoder
	replies  *gob.Decoder
	stderr   bytes.Buffer // may be read after stop
}

func startProcess() (*process, error) {
	path, err := executable()
	if err != nil {
		return nil, err
	}
	p := &process{cmd: exec.Command(path, childArgument)}
	// The child needs one thread for the template and one for its watchdog.
	p.cmd.Env = append(os.Environ(), "GOMAXPROCS=2", "GOTRACEBACK=none")
	p.cmd.Stderr = &p.stderr
	stdin, err := p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.requests = gob.NewEncoder(stdin)
	p.replies = gob.NewDecoder(stdout)
	return p, p.cmd.Start()
}

// executable returns a path that runs this program. On Linux it stays valid after the file has been replaced.
func executable() (string, error) {
	if runtime.GOOS == "linux" {
		return "/proc/self/exe", nil
	}
	return os.Executable()
}

// call sends a request and waits for the reply. If it returns an error, it has stopped the process.
func (p *process) call(ctx context.Context, request any) (r reply, err error) {
	cancelKill := context.AfterFunc(ctx, func() { _ = p.cmd.Process.Kill() })
	err = p.requests.Encode(request)
	if err == nil {
		err = p.replies.Decode(&r)
	}
	if !cancelKill() {
		p.stop()
		return r, context.Cause(ctx)
	}
	if err != nil {
		p.stop()
		return r, p.failure()
	}
	return r, nil
}

func (p *process) stop() {
	_ = p.cmd.Process.Kill() // The child may have exited.
	_ = p.cmd.Wait()         // The result is in p.cmd.ProcessState.
}

// failure explains why a stopped child did not reply. The Go runtime reports an overflow of the stack, or an allocation that
// the system refuses, before the watchdog can.
func (p *process) failure() error {
	output := p.stderr.String()
	switch {
	case strings.Contains(output, timeExceeded):
		return ErrTooSlow
	case strings.Contains(output, "stack overflow"):
		return errors.New("the chat template was stopped because it is nested too deeply or calls itself endlessly")
	case strings.Contains(output, memoryExceeded), strings.Contains(output, "cannot allocate memory"):
		return fmt.Errorf("the chat template was stopped because it needs more than %d MiB of memory", memoryLimit>>20)
	}
	return fmt.Errorf("the process of the chat template ended unexpectedly (%s): %.200q", p.cmd.ProcessState, output)
}
