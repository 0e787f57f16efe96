package workcmd

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"runtime"
	"syscall"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/client"
)

// reasonCorrected is the orchestrator's reason for ending a download because it has sent an output
// that was later found to be wrong.
const reasonCorrected = "OUTPUT_CORRECTED"

// An outputSource is the output of a pipeline's last stage.
type outputSource struct {
	app    *core.App
	api    *core.Client
	id     string
	follow bool // receive the output while the pipeline runs

	partial    bool // accept a pipeline that has failed or was cancelled
	headerOnce bool // toFile writes the first record of only the first output
}

// WriteOutputs writes the outputs of a completed pipeline in chunk order and returns their total size.
func WriteOutputs(ctx context.Context, a *core.App, api *core.Client, id string, to io.Writer) (uint64, error) {
	defer a.Waiting("the download of the output")()
	return outputSource{app: a, api: api, id: id}.stream(ctx, to, nil)
}

// stream writes the outputs in chunk order and returns their total size. If onChunk is not nil, each
// write belongs to one chunk, and onChunk receives its number first.
func (s outputSource) stream(ctx context.Context, to io.Writer, onChunk func(uint32)) (uint64, error) {
	return s.api.WriteOutput(ctx, s.id, to, client.OutputOptions{Follow: s.follow, Partial: s.partial, OnChunk: onChunk})
}

// readerHasLeft reports whether err comes from writing to a pipe that its reader has closed, as head does.
func readerHasLeft(err error) bool {
	e, ok := errors.AsType[*fs.PathError](err)
	if ok && runtime.GOOS == "windows" {
		const brokenPipe, pipeClosing = syscall.Errno(109), syscall.Errno(232) // ERROR_BROKEN_PIPE and ERROR_NO_DATA
		return errors.Is(e, brokenPipe) || errors.Is(e, pipeClosing)
	}
	return ok && errors.Is(e, syscall.EPIPE)
}

// toFile writes the output to the named file, or to stdout for "-", and returns its size. If an
// output is corrected after it was written, a regular file is written again. Data in a pipe cannot be
// taken back, so the error is returned.
func (s outputSource) toFile(ctx context.Context, name string) (size uint64, err error) {
	for {
		out, err := s.app.OpenOutput(ctx, name)
		if err != nil {
			return 0, err
		}
		size, err = s.writeTo(ctx, out)
		if err = out.Finish(err); out.Atomic && core.Reason(err) == reasonCorrected {
			continue
		}
		if terminal, ok := out.Writer.(*core.TerminalWriter); ok && terminal.Suppressed {
			s.app.Logf("  to download it:  %s", CommandLine(s.app, "pipeline output %s -o FILE", s.id))
		}
		return size, err
	}
}
