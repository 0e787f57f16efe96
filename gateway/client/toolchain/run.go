package toolchain

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// This file runs the native build of a program with the input, settings and files of a task, and compares the
// two results. The build runs in a temporary directory, with the user's rights and without a sandbox.

const (
	keptErrors = 2048 // bytes of standard error
	// pipeTimeout is how long the children of a build that has ended may keep its outputs open.
	pipeTimeout = 10 * time.Second
)

// FindNative returns the absolute path of an executable. A file in the current directory precedes one in PATH.
func FindNative(name string) (string, error) {
	if info, err := os.Stat(name); err == nil && !info.IsDir() && filepath.Base(name) == name {
		name = "." + string(filepath.Separator) + name
	}
	path, err := exec.LookPath(name)
	if err != nil {
		return "", err
	}
	return filepath.Abs(path)
}

// RunNative runs the executable at an absolute path, in the counterpart of the job's working directory. A failure of the
// program itself is part of the Outcome.
func RunNative(ctx context.Context, path, workingDirectory string, s link.Settings, task sandbox.Task) (Outcome, error) {
	temp, err := os.MkdirTemp("", "shardy-compare-")
	if err != nil {
		return Outcome{}, err
	}
	defer os.RemoveAll(temp)
	dir := directory{path: filepath.Join(temp, "root"), given: map[string]bool{}}
	dir.work = strings.TrimLeft(workingDirectory+"/", "/")
	if err := dir.fill(ctx, s, task.Shared); err != nil {
		return Outcome{}, err
	}
	var header framing.Header
	if s.ChunkEnv {
		header, task.Input, err = framing.CutHeader(task.Input)
		if err != nil {
			return Outcome{}, err
		}
	}
	for _, f := range header.Files {
		if err := dir.give(dir.work+f.Path, f.Data); err != nil {
			return Outcome{}, err
		}
	}
	input := filepath.Join(temp, "input") // A job's standard input is seekable, so a pipe would not do.
	if err := os.WriteFile(input, task.Input, 0o600); err != nil {
		return Outcome{}, err
	}
	stdin, err := os.Open(input)
	if err != nil {
		return Outcome{}, err
	}
	defer stdin.Close()
	cmd := exec.CommandContext(ctx, path, dir.relativePaths(slices.Concat(s.Args, header.Args))...)
	cmd.Dir = filepath.Join(dir.path, dir.work)
	cmd.Env = slices.Concat(cmd.Environ(), []string{"LC_ALL=C", "TZ=UTC"}, dir.relativePaths(slices.Concat(s.Env, header.Env)))
	cmd.Stdin = stdin
	limit := int(cmp.Or(task.MaxOutput, sandbox.DefaultMaxOutput))
	o, err := execute(cmd, s.OKStatuses, limit)
	if err == nil && o.Failure == "" && s.OutputFiles {
		err = dir.collect(o.Outputs, limit)
	}
	return o, cmp.Or(context.Cause(ctx), err)
}

func execute(cmd *exec.Cmd, okStatuses []uint8, limit int) (Outcome, error) {
	stdout := &limitedBuffer{limit: limit}
	var stderr tailBuffer
	cmd.Stdout = stdout
	cmd.Stderr = &stderr
	cmd.WaitDelay = pipeTimeout
	err := cmd.Run()
	if stdout.exceeded {
		return Outcome{}, errTooLarge
	}
	o := Outcome{Stderr: string(stderr), Outputs: map[string][]byte{stdoutName: stdout.data}}
	exit, ok := errors.AsType[*exec.ExitError](err)
	if !ok {
		return o, err
	}
	if !slices.ContainsFunc(okStatuses, func(status uint8) bool { return int(status) == exit.ExitCode() }) {
		o.Failure = exit.Error()
	}
	return o, nil
}

// jobPath matches /data or /out at the start of an argument, of a short option's value, or after an equals sign.
var jobPath = regexp.MustCompile(`(^|^-\w|=)/(data|out)(/|$)`)

// relativePaths makes the paths of a job's directories relative, because the native build does not run in /.
func (d directory) relativePaths(texts []string) (relative []string) {
	up := strings.Repeat("../", strings.Count(d.work, "/"))
	for _, text := range texts {
		relative = append(relative, jobPath.ReplaceAllString(text, "${1}"+up+"$2$3"))
	}
	return relative
}

var errTooLarge = errors.New("the native build's output exceeds the job's limit: raise --max-output")

// A limitedBuffer refuses to grow beyond limit bytes.
type limitedBuffer struct {
	data     []byte
	limit    int
	exceeded bool
}

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if len(b.data)+len(p) > b.limit {
		b.exceeded = true
		return 0, errTooLarge
	}
	b.data = append(b.data, p...)
	return len(p), nil
}

// A tailBuffer keeps the last keptErrors bytes.
type tailBuffer []byte

func (b *tailBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p...)
	*b = (*b)[max(len(*b)-keptErrors, 0):]
	return len(p), nil
}
