package inference

import (
	"bytes"
	"context"
	"io"
	"path/filepath"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// record writes the provenance of a completed pipeline.
func (w *workload) record(
	ctx context.Context, ws *submit.Workspace, api *submit.Remote, id string, writer *dataset.ResultWriter, f *Request,
) error {
	f.Recorder.Choices = w.capacity.choices()
	f.Recorder.Choices.TwoCopies = w.network.twoCopies
	f.Recorder.Choices.Omitted = w.omitted
	return f.Recorder.Finish(ctx, ws, api, id, w.converter(writer, f))
}

// choices returns the part of a provenance file from which a replay derives the same chunks.
func (c capacity) choices() provenance.Choices {
	return provenance.Choices{
		Halvings:    c.halvings,
		Workers:     uint32(c.workers),
		Slow:        c.slow,
		MaxInput:    c.job.in,
		MaxOutput:   c.job.out,
		MaxFuel:     c.job.fuel,
		WorkerInput: c.workerInput,
	}
}

// recordedCapacity is the inverse of capacity.choices. The file has limits instead of the chunks' bounds, so that its author
// cannot put most samples into one chunk among many.
func recordedCapacity(c provenance.Choices) capacity {
	return capacity{
		job:         cost{in: min(c.MaxInput, submit.MaxInput), out: c.MaxOutput, fuel: c.MaxFuel},
		workerInput: c.WorkerInput,
		workers:     int(c.Workers),
		slow:        c.Slow,
		halvings:    c.Halvings,
	}
}

// replay is the counterpart of compute and download for a recorded command.
func (n *Network) replay(
	ctx context.Context, ws *submit.Workspace, s *dataset.Samples, writer *dataset.ResultWriter, f *Request,
) error {
	w, b, err := n.recordedBatch(ctx, s, writer, f)
	if err != nil {
		return err
	}
	b.Names = nil // They may have the content of a column.
	work, err := f.Replay.Work(ctx, ws, &b, &f.Request)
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
	ctx context.Context, s *dataset.Samples, writer *dataset.ResultWriter, f *Request,
) (w *workload, b submit.Batch, err error) {
	choices := f.Replay.Recorded.Choices
	if f.GPU {
		return n.gpuWorkload(s, recordedCapacity(choices), writer, f)
	}
	if choices.TwoCopies {
		if err := n.planTwoCopies(); err != nil {
			return nil, b, err
		}
	}
	w, err = n.newWorkload(s, recordedCapacity(choices), f.ChunkSamples)
	if err != nil {
		return nil, b, err
	}
	if err := w.confirmOmitted(ctx, choices.Omitted, w.maxOmitted(f)); err != nil {
		return nil, b, err
	}
	w.omit(choices.Omitted)
	writer.Skipped = w.omitted
	b, err = w.batch(&f.Request)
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
func (w *workload) converter(writer *dataset.ResultWriter, f *Request) provenance.Converter {
	return func(outputs provenance.Outputs, files *provenance.Files) error {
		convert := w.network.converter(writer, w.given.Count)
		write := func(out io.Writer) error {
			return convert(out, func(to io.Writer) error { return w.writeAligned(outputs, to, writer) })
		}
		if !f.WritesDirectory() {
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
		if _, err := to.Write(data); err != nil {
			return err
		}
		results += c.count - len(w.omittedFrom(c))
		if !padded && !writer.HasWritten(results) {
			return misaligned
		}
	}
	return nil
}
