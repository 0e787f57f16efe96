package infercmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
)

// startRecording implements --provenance for the command c.
func (f *inferFlags) startRecording(a *core.App, c *cobra.Command, args []string) error {
	if f.Changed("provenance") && f.Input == "" {
		return core.Usagef("--provenance requires --input")
	}
	list := func(numbers []float32) string { // pflag prints only six decimal places.
		return strings.ReplaceAll(strings.Trim(fmt.Sprint(numbers), "[]"), " ", ",")
	}
	exact := map[string]string{"mean": list(f.Mean), "std": list(f.Deviation)}
	return f.StartRecording(a, f.RecordedCommand(c, args, "worker-pool", exact))
}

// record writes the provenance of a completed pipeline.
func (w *workload) record(
	ctx context.Context, a *core.App, api *core.Client, id string, writer *dataset.ResultWriter, f *inferFlags,
) error {
	c := w.capacity
	f.Recorder.Choices = provenance.Choices{
		Halvings:    c.halvings,
		Workers:     uint32(c.workers),
		Slow:        c.slow,
		MaxInput:    c.job.in,
		MaxOutput:   c.job.out,
		MaxFuel:     c.job.fuel,
		WorkerInput: c.workerInput,
		TwoCopies:   w.network.twoCopies,
		Omitted:     w.omitted,
	}
	return f.Recorder.Finish(ctx, a, api, id, w.converter(writer, f))
}

// recordedCapacity is the inverse of record. The file has limits instead of the chunks' bounds, so that its author
// cannot put most samples into one chunk among many.
func recordedCapacity(c provenance.Choices) capacity {
	return capacity{
		job:         cost{in: min(c.MaxInput, workcmd.MaxInput), out: c.MaxOutput, fuel: c.MaxFuel},
		workerInput: c.WorkerInput,
		workers:     int(c.Workers),
		slow:        c.Slow,
		halvings:    c.Halvings,
	}
}

// Replay replays "shardy infer".
func Replay(ctx context.Context, a *core.App, r *workcmd.Replay) error {
	f := new(inferFlags)
	f.Replay = r
	c := &cobra.Command{Args: cobra.ExactArgs(1)}
	f.addTo(c)
	args, err := f.ParseRecorded(c, r.Recorded.Command, "worker-pool")
	if err != nil {
		return err
	}
	if f.Input == "" {
		return provenance.Uncheckedf("the recorded command has no input")
	}
	if err := cmp.Or(f.CheckRecordedOutput(), a.DeclareInput(f.Input), a.DeclareInput(f.classes)); err != nil {
		return err
	}
	return f.execute(ctx, a, args[0])
}

// replay is the counterpart of compute and download for a recorded command.
func (n *Network) replay(ctx context.Context, a *core.App, s *dataset.Samples, writer *dataset.ResultWriter, f *inferFlags) error {
	w, b, err := n.recordedBatch(ctx, s, writer, f)
	if err != nil {
		return err
	}
	b.Names = nil // They may have the content of a column.
	work, err := f.Replay.Work(ctx, a, &b, &f.RunFlags)
	if err != nil {
		return err
	}
	work.Convert = w.converter(writer, f)
	if omitted := len(s.Skipped) + len(w.omitted); omitted > 0 {
		work.Notes = append(work.Notes, "the output omits "+phrase.Count(omitted, "sample")+", which this machine cannot compute either")
	}
	return f.Replay.Check(work)
}

func (n *Network) recordedBatch(
	ctx context.Context, s *dataset.Samples, writer *dataset.ResultWriter, f *inferFlags,
) (w *workload, b workcmd.Batch, err error) {
	choices := f.Replay.Recorded.Choices
	if f.gpu {
		return n.gpuWorkload(s, recordedCapacity(choices), writer, f)
	}
	if choices.TwoCopies {
		if err := n.planTwoCopies(); err != nil {
			return nil, b, err
		}
	}
	w, err = n.newWorkload(s, recordedCapacity(choices), f.chunkSamples)
	if err != nil {
		return nil, b, err
	}
	if err := w.confirmOmitted(ctx, choices.Omitted, w.maxOmitted(f)); err != nil {
		return nil, b, err
	}
	w.omit(choices.Omitted)
	writer.Skipped = w.omitted
	b, err = w.batch(&f.RunFlags)
	return w, b, err
}

// confirmOmitted computes every sample that is claimed to fail. They are in no chunk, so no draw would include them.
func (w *workload) confirmOmitted(ctx context.Context, samples []int, limit int) error {
	defer w.network.local.Close()
	previous := -1
	for i, sample := range samples {
		if sample <= previous || sample >= w.samples.Count || i >= min(limit, w.samples.Count-1) {
			return provenance.Differencef("the file omits samples that the command cannot omit")
		}
		_, failure, err := w.firstFailure(ctx, sample, 1)
		if err != nil {
			return err
		}
		if failure == nil {
			return provenance.Differencef("sample %d was omitted as failed, but it succeeds on this machine", sample+1)
		}
		previous = sample
	}
	return nil
}

// converter describes the files that download writes.
func (w *workload) converter(writer *dataset.ResultWriter, f *inferFlags) provenance.Converter {
	return func(outputs provenance.Outputs, files *provenance.Files) error {
		convert := w.network.converter(writer, w.given.Count)
		write := func(out io.Writer) error {
			return convert(out, func(to io.Writer) error { return w.writeAligned(outputs, to, writer) })
		}
		if !f.writesDirectory() {
			return files.Write(f.Output, write)
		}
		names, err := w.given.FileNames(".png")
		if err != nil {
			return err
		}
		for _, name := range names {
			files.Reserve(f.Output, name)
		}
		writer.PNG.Save = func(sample int, file []byte) error {
			return files.Copy(filepath.Join(f.Output, names[sample]), bytes.NewReader(file))
		}
		return write(io.Discard)
	}
}

// writeAligned writes the outputs to a stream that ends in writer, and checks that each has the results of exactly its
// own samples. Otherwise, two wrong chunks could assign all results between them to the wrong samples.
func (w *workload) writeAligned(outputs provenance.Outputs, to io.Writer, writer *dataset.ResultWriter) error {
	if len(outputs.List) != len(w.chunks) {
		return provenance.Differencef("the number of outputs is %d, but that of the chunks is %d", len(outputs.List), len(w.chunks))
	}
	n := w.network
	_, resultBytes := n.stages[len(n.stages)-1].sampleBytes()
	padded := n.batchSize > 0 || writer.PaddedCount > 0 // The writer drops some results, but all have the same size.
	results := 0
	for i, c := range w.chunks {
		misaligned := provenance.Differencef("the output of chunk %d does not have one result for each of its samples", i)
		if claimed := outputs.List[i]; claimed.Failure != "" || padded && claimed.Size != uint64(c.count*resultBytes) {
			return misaligned
		}
		data, err := outputs.Read(i)
		if err != nil {
			return err
		}
		if err := core.WriteAll(to, data); err != nil {
			return err
		}
		results += c.count - len(w.omittedFrom(c))
		if !padded && !writer.HasWritten(results) {
			return misaligned
		}
	}
	return nil
}
