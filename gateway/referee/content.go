package referee

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/shardy-network/orchestrator/actors/host/stored"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/agent/saves"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// This file passes a run's input and output between its sandbox and the disk. Only small ones are ever in this process.

var errStoreOutput = errors.New("store output")

// A result is that of a run in a local sandbox. Its output takes the place of Result.Output.
type result struct {
	sandbox.Result
	output stored.Content // nil after an error
	misfit eventv1.OutputMisfit
}

func (res result) release() {
	if res.output != nil {
		res.output.Release()
	}
}

// compute runs a chunk whose module is loaded. The caller MUST release the result.
func (r *Referee) compute(ctx context.Context, box *sandbox.Sandbox, q sample.Request, timeout time.Duration) (res result, err error) {
	spec := q.Spec
	// A save contains the tenant's content, and must go with any of it.
	t := saves.Task{Content: [][32]byte{[32]byte(cmp.Or(q.Chunk, spec.Input).Sha256)}}
	for _, part := range spec.Shared {
		t.Content = append(t.Content, [32]byte(part.Sha256))
	}
	t.Task = sandbox.Task{
		Module: [32]byte(spec.Module), Shared: r.sharedData(spec.Shared), FuelLimit: spec.FuelLimit,
		MaxOutput: spec.GetOutput().GetMaxBytes(), Timeout: timeout,
	}
	if err := setInput(&t.Task, cmp.Or(q.Input, stored.Blob(ctx, r.blobs, spec.Input))); err != nil {
		return result{}, fmt.Errorf("input: %w", err)
	}
	if q.Advances != nil {
		t.Advances = func(fuel uint64) { q.Advances(sample.Progress{Fuel: fuel}) }
	}
	t.Sink = func(output io.Reader, size uint64) (err error) {
		res.release()
		res.output, err = stored.Keep(r.blobs, size, func(w io.Writer) (err error) {
			res.misfit, err = job.ScanMisfit(spec.GetOutput(), io.TeeReader(output, w), size)
			return err
		})
		return err
	}
	ran, err := r.saves.Run(ctx, box, t)
	if err != nil {
		res.release()
		return result{}, err
	}
	if ran.Status != sandbox.OK {
		res.release()
		res = result{output: stored.Bytes(nil)}
	}
	res.Result = ran
	return res, nil
}

func setInput(t *sandbox.Task, input stored.Content) (err error) {
	size := input.Ref().GetSize()
	if size <= stored.SmallBytes {
		t.Input, err = stored.ReadAll(input)
		return err
	}
	t.Source = &sandbox.Source{Size: size, Load: func(context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			stopped := errors.New("the sandbox has stopped reading")
			err := stored.Read(input, func(r io.Reader) error {
				buffer := make([]byte, blocks.Size)
				for left := size; left > 0; left -= min(left, blocks.Size) {
					part := buffer[:min(left, blocks.Size)]
					if _, err := io.ReadFull(r, part); err != nil {
						return err
					}
					if !yield(part, nil) {
						return stopped
					}
				}
				return nil
			})
			if err != nil && !errors.Is(err, stopped) {
				yield(nil, err)
			}
		}
	}}
	return nil
}

func (r *Referee) store(ctx context.Context, res result) error {
	if err := stored.Put(ctx, r.blobs, res.output); err != nil {
		return fmt.Errorf("%w: %w", errStoreOutput, err)
	}
	return nil
}
