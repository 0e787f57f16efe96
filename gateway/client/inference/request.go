package inference

import (
	"cmp"

	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// A Request describes the samples of a network and the form of their results. Its fields are named after the flags of
// "shardy infer", which the manual describes. Of the embedded request, the options, the input, the output and the
// provenance apply.
type Request struct {
	submit.Request
	NetworkOptions

	// These say how the samples are read.
	dataset.ImageOptions
	Tokens        TokenOptions
	Table         dataset.TableOptions
	ConfigDir     string // the model's configuration, or "none"; by default it is looked for beside the model
	MaxBadSamples uint32 // the number of samples that may be broken or fail

	// These say how the results are written; see [dataset.ResultOptions].
	Format       string
	Top          int
	Classes      string
	Text         bool
	OutputPixels string
	Box          BoxOptions

	GPU          bool // compile the network to a kernel
	ChunkSamples int  // the number of samples in a chunk; 0 derives it from the network and the workers

	// Connect returns the orchestrator. It is called once the samples have been checked, and never in a replay.
	Connect func() (*submit.Remote, error)
}

// checkJobMemory checks the value of --memory against a limit in bytes.
func checkJobMemory(f *submit.Request, jobMiB, limit uint64) error {
	if f.IsGiven("memory") && (jobMiB < minJobMemory>>20 || jobMiB > limit>>20) {
		return submit.Usagef("--memory %d: want %d to %d MiB", jobMiB, minJobMemory>>20, limit>>20)
	}
	return nil
}

// Validate refuses flags that are invalid for any network.
func (f *Request) Validate() error {
	if err := checkJobMemory(&f.Request, f.JobMiB, maxJobMemory); err != nil {
		return err
	}
	switch {
	case f.Stages < 0 || f.Stages > maxStages:
		return submit.Usagef("--stages %d: want 1 to %d", f.Stages, maxStages)
	case f.IsGiven("memory") && f.GPU:
		return submit.Usagef("--card cannot be combined with --memory: a kernel's memory follows from the network")
	case f.IsGiven("chunk-samples") && f.ChunkSamples < 1:
		return submit.Usagef("--chunk-samples %d: want a positive number", f.ChunkSamples)
	case f.ConfigDir != "" && f.ConfigDir != "none" && !isDir(f.ConfigDir):
		return submit.Usagef("--model-config %s: want a directory, or none", f.ConfigDir)
	case f.GPU && f.Stages > 1:
		return submit.Usagef("--card cannot be combined with --stages: a kernel contains the whole network")
	}
	return cmp.Or(f.checkTokenOptions(), f.checkBoxOptions())
}

func (f *Request) resultOptions() dataset.ResultOptions {
	return dataset.ResultOptions{
		Format:      f.Format,
		FileName:    f.Output,
		Top:         f.Top,
		ClassesFile: f.Classes,
		Text:        f.Text,
		Pixels:      f.OutputPixels,
	}
}
