package submit

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"syscall"

	"github.com/shardy-network/orchestrator/gateway/client"
)

// reasonCorrected is the orchestrator's reason for ending a download because it has sent an output
// that was later found to be wrong.
const reasonCorrected = "OUTPUT_CORRECTED"

// An outputSource is the output of a pipeline's last stage.
type outputSource struct {
	ws     *Workspace
	api    *Remote
	id     string
	follow bool // receive the output while the pipeline runs

	partial    bool // accept a pipeline that has failed or was cancelled
	headerOnce bool // toFile writes the first record of only the first output

	// accept, if set, can refuse the output of a completed pipeline before it replaces a file.
	accept func(context.Context) error
	// unchecked is nil if the download waits for the referee however long that takes.
	unchecked *uncheckedDownload
}

func (s outputSource) checkAccepted(ctx context.Context) error {
	if s.accept == nil {
		return nil
	}
	return s.accept(ctx)
}

// A contentError says that a chunk's output is malformed. While its pipeline runs, it may be a wrong one that is
// yet to be corrected.
type contentError struct{ error }

func (e contentError) Unwrap() error { return e.error }

// ReadOutputs returns the outputs of a completed pipeline in chunk order.
func ReadOutputs(ctx context.Context, ws *Workspace, api *Remote, id string) ([]byte, error) {
	defer ws.Waiting("the download of the output")()
	for {
		var all bytes.Buffer
		_, err := api.WriteOutput(ctx, id, &all, client.OutputOptions{})
		if client.Reason(err) != reasonCorrected {
			return all.Bytes(), err
		}
	}
}

// A Converter writes the outputs of a pipeline to out in another format. It gets them, in chunk order, by calling
// download. It is called again with an empty out if they are corrected meanwhile.
type Converter func(out io.Writer, download func(to io.Writer) error) error

// ConvertOutputs writes the converted outputs of a completed pipeline to the named file, or to stdout for "-". It
// returns their size before the conversion.
func ConvertOutputs(
	ctx context.Context, ws *Workspace, api *Remote, id, name string, convert Converter,
) (size uint64, err error) {
	defer ws.Waiting("the download of the output")()
	s := outputSource{ws: ws, api: api, id: id}
	_, err = s.writeFile(ctx, name, func(out io.Writer) error {
		return convert(out, func(to io.Writer) (err error) {
			size, err = s.stream(ctx, to, nil)
			return err
		})
	})
	if client.Reason(err) == reasonCorrected {
		err = fmt.Errorf("%w; discard the output, and repeat the command with -o FILE", err)
	}
	return size, err
}

// ConvertToFiles is like [ConvertOutputs] for a converter that writes files of its own. After a correction, it is
// called again and must replace them.
func ConvertToFiles(
	ctx context.Context, ws *Workspace, api *Remote, id string, convert Converter,
) (size uint64, err error) {
	defer ws.Waiting("the download of the output")()
	s := outputSource{ws: ws, api: api, id: id}
	for {
		err = convert(io.Discard, func(to io.Writer) (err error) {
			size, err = s.stream(ctx, to, nil)
			return err
		})
		if client.Reason(err) != reasonCorrected {
			return size, err
		}
	}
}

// stream writes the outputs in chunk order and returns their total size. If onChunk is not nil, each
// write belongs to one chunk, and onChunk receives its number first.
func (s outputSource) stream(ctx context.Context, to io.Writer, onChunk func(uint32)) (uint64, error) {
	options := client.OutputOptions{Follow: s.follow, Partial: s.partial, OnChunk: onChunk, OnUnchecked: s.onUnchecked()}
	size, err := s.api.WriteOutput(ctx, s.id, to, options)
	if err != nil {
		return size, err
	}
	return size, s.checkAccepted(ctx)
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

// toFile writes the output to the named file, or to stdout for "-", and returns its size.
func (s outputSource) toFile(ctx context.Context, name string) (size uint64, err error) {
	suppressed, err := s.writeFile(ctx, name, func(out io.Writer) (err error) {
		size, err = s.writeTo(ctx, out)
		return err
	})
	arguments := OutputOptions{HeaderOnce: s.headerOnce}.arguments()
	if s.partial {
		arguments += " --partial"
	}
	if suppressed {
		s.ws.Logf("  to download it:  %s", s.ws.CommandLine("pipeline output %s%s", s.id, arguments))
	}
	if client.Reason(err) == reasonCorrected {
		err = fmt.Errorf("%w; discard the output, and get the right one with: %s", err, s.ws.CommandLine("pipeline output %s --follow%s", s.id, arguments))
	}
	return size, err
}

// writeFile calls write with the named output, and reports whether a terminal has suppressed it. If an output is
// corrected after it was written, a regular file is written again once the pipeline has ended. Data in a pipe cannot
// be taken back, so the error is returned.
func (s outputSource) writeFile(
	ctx context.Context, name string, write func(io.Writer) error,
) (suppressed bool, err error) {
	for running := s.follow; ; running = false {
		out, err := s.ws.OpenOutput(ctx, name)
		if err != nil {
			return false, err
		}
		err = out.Finish(write(out))
		_, malformed := errors.AsType[contentError](err)
		again := client.Reason(err) == reasonCorrected || malformed && running
		if !again || !out.atomic {
			return out.suppressed, err
		}
		if malformed {
			noteMalformed(s.ws, err)
		}
		if running {
			if err := s.awaitEnd(ctx); err != nil {
				return false, err
			}
		}
	}
}

// noteMalformed reports a contentError at once, so that the user need not wait if the program is at fault.
func noteMalformed(ws *Workspace, err error) {
	ws.Logf("unless the output is corrected before the pipeline ends, the command will fail: %s", err)
}
