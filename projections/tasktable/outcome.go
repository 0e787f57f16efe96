package tasktable

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// An Outcome is the result of one task.
type Outcome struct {
	Failure        string // the cause, or "" if the task has succeeded
	Unfinished     bool   // the task has neither succeeded nor failed
	Stdout, Stderr string
}

// OK reports whether the task has an output.
func (o Outcome) OK() bool { return o.Failure == "" && !o.Unfinished }

// Failed returns the outcome of a task whose chunk has failed.
func Failed(c *operatorv1.FailedChunk) Outcome {
	stderr, _ := link.SplitErrors(c.Stderr)
	return Outcome{Failure: cmp.Or(c.Cause, UnknownCause), Stderr: stderr}
}

// UnknownCause describes a failure for which the orchestrator has given no cause.
const UnknownCause = "unknown cause"

// Success returns the outcome of a task that has an output.
func (t Table) Success(output string) (outcome Outcome, err error) {
	if !t.Archives {
		return Outcome{Stdout: output}, nil
	}
	return ArchiveOutcome(strings.NewReader(output), int64(len(output)))
}

// ArchiveOutcome is Success for a table with Archives. It skips the task's files without reading them if it can seek.
func ArchiveOutcome(output io.Reader, size int64) (outcome Outcome, _ error) {
	streams := map[string]*string{"stdout": &outcome.Stdout, "stderr": &outcome.Stderr}
	for archive := tar.NewReader(output); ; {
		member, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return outcome, nil
		}
		if err == nil && streams[member.Name] != nil {
			var data []byte
			data, err = io.ReadAll(io.LimitReader(archive, size))
			*streams[member.Name] = string(data)
		}
		if err != nil {
			return outcome, fmt.Errorf("a task's output is not an archive: %w", err)
		}
	}
}
