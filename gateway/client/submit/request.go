package submit

import "cmp"

// A Request describes a run: its input, its output, and the settings of its first stage. Most fields are named after the
// flags of "shardy run", which the manual describes. Preparing a request fills in its defaults, so it serves only once.
type Request struct {
	Options
	ProgramOptions

	Name string // of the pipeline; by default that of the module's file

	// Input, Output and Canary are paths, or "-" for the streams of the [Workspace].
	Input, Output, Canary string
	Hidden                bool // an input directory includes the names that begin with a dot

	// These say how the input is cut into chunks.
	Split       string // such as lines, csv=100 or files
	ChunkSize   uint64 // in bytes
	RecordStart string // the beginning of each record's first line
	CSV         CSVOptions
	Sweep       SweepOptions

	Packages    []string // for a script: names, directories or wheels
	Credentials CredentialAction
	Later       []*Stage // the stages after the first; see AddStage

	HeaderOnce   bool // the first line of each output is a header, which is written once
	Detach       bool // the run returns once its input is uploaded
	WaitForCheck bool // the run waits for the referee even if the output is offered unchecked
	DryRun       bool // the request is only prepared, which needs no orchestrator

	// Given, if set, reports whether the user has chosen an option, by the name of its flag. The others get defaults
	// that depend on the module.
	Given func(flag string) bool
	Typed TypedRun // the source of the commands that are suggested after a failure

	Provenance string    // the path of the provenance file to write, if any
	Recorder   *Recorder // set by StartRecording, if there is such a file
	Replay     *Replay   // set if the request comes from a provenance file
	words      []string  // the flags and arguments that define the work; set by StartRecording
	spooled    Input     // set if a pipe was copied to a temporary file
}

// Close removes the temporary files that hold the parameters of a sweep or a piped input.
func (f *Request) Close() {
	f.Sweep.close()
	f.spooled.close()
}

// Validate refuses a run whose options contradict each other or its input.
func (f *Request) Validate(ws *Workspace) error {
	return cmp.Or(f.checkInputIsFile(ws), f.checkSweepOptions())
}

// IsGiven reports whether the user has chosen an option.
func (f *Request) IsGiven(flag string) bool { return f.Given != nil && f.Given(flag) }

// ToStdout reports whether the output goes to the stream of the [Workspace].
func (f *Request) ToStdout() bool { return f.Output == "-" || f.Output == "" }

// again describes the command that would do the same work for a changed input or limit, without repeating
// the verified chunks.
func (f *Request) again() string {
	text := "the command again"
	if f.RequestID != "" {
		text += ", with another --request-id"
	}
	if f.NoReuse && f.IsGiven("no-reuse") {
		text += ", without --no-reuse"
	}
	return text
}

// outputOptions returns the form of the output. The last stage decides whether its outputs are archives.
func (f *Request) outputOptions() OutputOptions {
	last := f.lastStage()
	return OutputOptions{
		To:         f.Output,
		HeaderOnce: f.HeaderOnce,
		Files:      f.Split == "files" && !f.joinsOutputs(),
		Archives:   last.OutputFiles || last.KeepStderr,
	}
}
