package submit

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/client/toolchain"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A Recorder collects the provenance of a command. If that submits several pipelines, it describes the last.
type Recorder struct {
	provenance.Statement
	file   string
	chunks []*provenance.Sum // each is set when its chunk is read
	joined int               // see Request.stageBeforeJoin
	stderr bool              // the output shows the standard error of failed tasks
	links  []string          // the symbolic links among the inputs, including those that were left out
	lost   int               // the number of omitted chunks on which the program itself has not failed
}

// A CommandRecord is a command line for a provenance file.
type CommandRecord struct {
	Words []string // the command's name, and the arguments and flags that affect its result
	Paths []string // the inputs and outputs among them
}

// CheckPaths applies provenance.CheckPath to the paths that are set. In a replay, it also confines them.
func (f *Request) CheckPaths(paths ...string) error {
	check := provenance.CheckPath
	if f.Replay != nil {
		check = f.Replay.Root.CheckPath
	}
	for _, path := range paths {
		if err := check(cmp.Or(path, ".")); err != nil {
			return err
		}
	}
	return nil
}

// CheckRecordedOutput refuses an --output that a provenance file cannot describe.
func (f *Request) CheckRecordedOutput() error {
	if f.ToStdout() {
		return provenance.Uncheckedf("a provenance file needs an --output with a relative path")
	}
	return f.CheckPaths(f.Output)
}

// StartRecording sets f.Recorder if --provenance is set. It refuses a command that another machine could not repeat.
// From then on, the workspace reads only declared files. versions returns those of this program.
func (f *Request) StartRecording(ws *Workspace, command CommandRecord, versions func() provenance.Versions) error {
	f.words = command.Words
	switch {
	case f.Provenance == "" || f.DryRun:
		return nil
	case f.Detach:
		return Usagef("--provenance needs the output: omit --detach, or repeat the command later with the same --request-id")
	case f.Provenance == "-":
		return Usagef("--provenance needs a file, not standard output")
	case !utf8.ValidString(strings.Join(command.Words, " ")):
		return Usagef("--provenance needs a command line in UTF-8")
	}
	if err := cmp.Or(f.CheckRecordedOutput(), f.CheckPaths(command.Paths...)); err != nil {
		return usage(err)
	}
	r := &Recorder{file: f.Provenance, joined: f.stageBeforeJoin(), stderr: f.hasTable() && f.lastStage().KeepStderr}
	r.Command = command.Words
	if f.isSweep() {
		r.SweepRules = provenance.SweepRules
	}
	r.Versions = versions()
	if err := cmp.Or(r.locate(f.Output), f.checkProvenanceOutside(), ws.DeclareOutput(r.file+provenance.OutputsSuffix)); err != nil {
		return err
	}
	if ws.InIsTerminal {
		ws.In = strings.NewReader("")
		ws.InIsTerminal = false
	}
	ws.In = emptyStdin{ws.In}
	ws.OnlyFiles = true
	ws.Files.Confine = r.noteLink
	f.Recorder = r
	return nil
}

// CheckRecordedProgram refuses a first stage that the provenance file, if there is one, could not describe.
func (f *Request) CheckRecordedProgram(file string) error {
	switch {
	case f.Recorder == nil:
	case toolchain.LanguageOf(file) != "":
		return needsCompiler(file)
	case file == "-":
		return errUnrecordedStdin
	}
	return nil
}

// noteLink sees the paths that "shardy verify" will confine, and refuses none.
func (r *Recorder) noteLink(name string) error {
	if _, err := os.Readlink(name); err == nil {
		r.links = append(r.links, name)
	}
	return nil
}

var errUnrecordedStdin = Usagef("--provenance cannot describe standard input: save it to a file, and name that")

// emptyStdin refuses standard input unless it is empty, as it is for a program that takes only arguments.
type emptyStdin struct{ in io.Reader }

func (s emptyStdin) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	if n > 0 {
		return 0, errUnrecordedStdin
	}
	return 0, err
}

// locate sets r.Directory. A path that leads up and then down again would reveal the names of private directories.
func (r *Recorder) locate(output string) error {
	here, hereErr := realPath(".")
	there, err := realPath(DirOf(r.file))
	if err := cmp.Or(hereErr, err); err != nil {
		return err
	}
	dir, err := filepath.Rel(there, here)
	if err != nil || !filepath.IsLocal(dir) && filepath.Base(dir) != ".." {
		return Usagef("--provenance %s: want a file in, below or above the current directory", r.file)
	}
	if info, err := os.Stat(output); err == nil && !info.IsDir() && !info.Mode().IsRegular() {
		return Usagef("--provenance needs an --output that is a regular file or a directory")
	}
	r.Directory = filepath.ToSlash(dir)
	return nil
}

// checkProvenanceOutside refuses a provenance file that is an output or lies in an output directory.
func (f *Request) checkProvenanceOutside() error {
	outputs := []string{f.Output}
	if _, dir := f.tableOutput(); f.hasTable() && dir != "" {
		outputs = append(outputs, dir)
	}
	for _, own := range []string{destination(f.Provenance), destination(f.Provenance + provenance.OutputsSuffix)} {
		for _, output := range outputs {
			// Some file systems ignore case.
			if strings.EqualFold(own, destination(filepath.Clean(output))) || IsWithin(own, output) {
				return Usagef("--provenance would overwrite or change the output %s: choose a file outside it", output)
			}
		}
	}
	return nil
}

// destination resolves the symbolic links in the path of a file that need not exist yet, as far as it can.
func destination(name string) string {
	if to, err := findDestination(name); err == nil {
		name = to.Name
	}
	if dir, err := realPath(DirOf(name)); err == nil {
		return filepath.Join(dir, filepath.Base(name))
	}
	return name
}

// realPath avoids filepath.Abs, which would remove ".." before the links are resolved.
func realPath(name string) (string, error) {
	here, err := os.Getwd()
	if err != nil {
		return "", err
	}
	if !filepath.IsAbs(name) {
		name = here + string(filepath.Separator) + name
	}
	return filepath.EvalSymlinks(name)
}

// begin records a pipeline that is about to be submitted, and returns its chunks, which it hashes as they are read.
func (r *Recorder) begin(
	ctx context.Context, c *computation, spec *eventv1.PipelineSpec, chunks iter.Seq[client.Chunk],
) (iter.Seq[client.Chunk], error) {
	r.Stages = nil
	for i, stage := range c.batch.stages(c.req) {
		work := spec.Stages[i].Template
		recorded := stage.describe()
		copy(recorded.Module[:], work.Module)
		recorded.Shared = provenance.SumOfParts(work.Shared)
		recorded.Fuel = work.FuelLimit
		recorded.Resumable = work.SegmentFuel > 0
		r.Stages = append(r.Stages, recorded)
	}
	r.chunks = nil
	return func(yield func(client.Chunk) bool) {
		for chunk := range chunks {
			sum := new(provenance.Sum)
			r.chunks = append(r.chunks, sum)
			read := chunk.Read
			chunk.Read = func() ([]byte, error) {
				data, err := read()
				*sum = sha256.Sum256(data)
				return data, err
			}
			if chunk.Source != nil { // It is not read in order.
				h := sha256.New()
				if _, err := chunk.Copy(ctx, h); err != nil {
					chunk = failedChunk(err)
				}
				h.Sum(sum[:0])
			}
			if !yield(chunk) {
				return
			}
		}
	}, r.hashInputs(ctx, c.ws, c.req.Output)
}

// hashInputs records the input files. It runs before the work does, because the user may edit them meanwhile.
func (r *Recorder) hashInputs(ctx context.Context, ws *Workspace, output string) error {
	if r.Inputs != nil {
		return nil
	}
	defer ws.Waiting("the digests of the input files")()
	for _, name := range ws.Files.InputNames() {
		if err := provenance.CheckPath(name); err != nil {
			return usage(err)
		}
		if info, err := os.Stat(name); err == nil && info.IsDir() {
			if IsWithin(r.file, name) || IsWithin(output, name) {
				return Usagef("--provenance or --output would change the input directory %s: choose a path outside it", name)
			}
			continue
		}
		sum, err := provenance.HashFile(ctx, name)
		if err != nil {
			return fmt.Errorf("--provenance: %w", err)
		}
		r.Inputs = append(r.Inputs, provenance.NewFile(name, sum))
	}
	return nil
}

// Finish writes the provenance of a completed pipeline, whose output the command has written as convert describes.
func (r *Recorder) Finish(
	ctx context.Context, ws *Workspace, api *Remote, id string, convert provenance.Converter,
) error {
	defer ws.Waiting("the provenance file to be written")()
	r.Pipeline = id
	for _, sum := range r.chunks {
		r.Chunks = append(r.Chunks, *sum)
	}
	if err := r.write(ctx, ws, api, convert); err != nil {
		return fmt.Errorf("the output is complete, but %s was not written: %w; the same command reuses the verified chunks", r.file, err)
	}
	if r.lost > 0 {
		ws.Warn(fmt.Sprintf("the output omits %s for which workers gave no verdict, and shardy verify accepts only omissions that fail: "+
			"repeat the command, which computes those again", phrase.Count(r.lost, "chunk")))
	}
	words := []string{r.file}
	if root := r.NeededRoot(r.links); root != "" {
		words = append(words, "--root", root)
	}
	ws.Logf("to check the output on any machine: shardy verify %s", shellWords(words))
	return nil
}

// describeDeployment records what may explain a difference on another machine.
func (r *Recorder) describeDeployment(ctx context.Context, api *Remote) error {
	status, statusErr := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
	policy, policyErr := api.GetPolicy(ctx, &operatorv1.GetPolicyRequest{})
	res, err := api.GetPipeline(ctx, &operatorv1.GetPipelineRequest{Id: r.Pipeline})
	if err := cmp.Or(statusErr, policyErr, err); err != nil {
		return err
	}
	r.Versions.Orchestrator = status.Version
	r.InputLimit = policy.Policy.GetMaxInputBytes()
	r.OutputLimit = policy.Policy.GetMaxOutputBytes()
	if !status.Blocks { // A higher limit of such an orchestrator does not raise the default.
		r.OutputLimit = min(r.OutputLimit, MaxInput)
	}
	r.Resumed = res.Pipeline.GetResumptions() > 0
	if r.Resumed {
		r.MaxFailures = res.MaxFailures
	}
	for _, l := range res.ChangedLimits[max(0, len(res.ChangedLimits)-provenance.MaxLimits):] {
		r.Limits = append(r.Limits, provenance.Limits{Stage: l.Stage, Fuel: l.FuelLimit, Memory: l.MemoryBytes, MaxOutput: l.MaxOutputBytes})
	}
	return nil
}

func (r *Recorder) write(ctx context.Context, ws *Workspace, api *Remote, convert provenance.Converter) error {
	if err := r.describeDeployment(ctx, api); err != nil {
		return err
	}
	store, err := newOutcomeStore(DirOf(r.file))
	if err != nil {
		return err
	}
	defer store.Close()
	if err := r.download(ctx, ws, api, store); err != nil {
		return err
	}
	outputs := provenance.Outputs{List: r.Outputs}
	outputs.Open = func(chunk int) (*io.SectionReader, error) {
		output, _, err := store.get(chunk)
		return cmp.Or(output, heldOutput{}.open()), cmp.Or(context.Cause(ctx), err)
	}
	outputs.Read = func(chunk int) ([]byte, error) {
		output, err := outputs.Open(chunk)
		if err != nil {
			return nil, err
		}
		return readSection(output)
	}
	if err := r.findSubjects(ctx, outputs, convert); err != nil {
		return err
	}
	data, err := r.Encode()
	if err != nil {
		return err
	}
	if err := r.writeOutputs(ctx, ws, outputs); err != nil {
		return err
	}
	return WriteFile(ctx, r.file, data)
}

// download sets r.Outputs and r.Intermediate, and stores their content by the numbers of Statement.Unstored.
func (r *Recorder) download(ctx context.Context, ws *Workspace, api *Remote, store *outcomeStore) error {
	last := outcomeList{outputs: &r.Outputs, store: store}
	if err := last.addResults(ctx, api, api.Results(ctx, r.Pipeline)); err != nil {
		return err
	}
	if r.joined < 0 {
		return r.addFailures(ctx, api, last)
	}
	intermediate := outcomeList{outputs: &r.Intermediate, store: store, first: len(r.Outputs)}
	err := intermediate.addResults(ctx, api, r.intermediateResults(ctx, api))
	if errors.Is(err, errNoIntermediate) {
		r.Intermediate = nil
		ws.Warn(err.Error())
		return nil
	}
	if err != nil {
		return err
	}
	return r.addFailures(ctx, api, intermediate)
}

var errNoIntermediate = errors.New("an orchestrator of an earlier release does not send intermediate outputs, " +
	"so shardy verify must compute the whole run: upgrade it, and repeat the command")

// intermediateResults is like Client.Results for the stage before the first join.
func (r *Recorder) intermediateResults(ctx context.Context, api *Remote) iter.Seq2[*operatorv1.ChunkResult, error] {
	req := &operatorv1.WatchResultsRequest{Id: r.Pipeline, Stage: new(uint32(r.joined))}
	return func(yield func(*operatorv1.ChunkResult, error) bool) {
		for result, err := range watchResults(ctx, api, req) {
			if err == nil && result.InputChunk == nil { // The orchestrator has ignored the stage.
				err = errNoIntermediate
			}
			if !yield(result, err) || err != nil {
				return
			}
		}
	}
}

// addFailures adds the failures of all stages before the first join.
func (r *Recorder) addFailures(ctx context.Context, api *Remote, to outcomeList) error {
	for c, err := range api.FailedChunks(ctx, r.Pipeline) {
		if err != nil {
			return err
		}
		if c.InputChunk == nil {
			continue
		}
		output := provenance.Output{Failure: cmp.Or(c.Cause, tasktable.UnknownCause)}
		if c.Reason != eventv1.DeadLetterReason_DEAD_LETTER_REASON_JOB_FAILED {
			r.lost++
		}
		if r.stderr {
			output.Stderr, _ = link.SplitErrors(c.Stderr)
		}
		if err := to.put(*c.InputChunk, output, heldOutput{}); err != nil {
			return err
		}
	}
	return nil
}

// An outcomeList fills one list of a statement.
type outcomeList struct {
	outputs *provenance.List[provenance.Output]
	store   *outcomeStore
	first   int // the number of the list's first output in store
}

func (l outcomeList) put(chunk uint32, output provenance.Output, content heldOutput) error {
	if chunk >= MaxChunks {
		return errors.New("the pipeline has an outcome that belongs to none of its chunks")
	}
	for len(*l.outputs) <= int(chunk) {
		*l.outputs = append(*l.outputs, provenance.Output{})
	}
	(*l.outputs)[chunk] = output
	return l.store.putOutput(l.first+int(chunk), content)
}

// addResults numbers the results by the chunks of the input, unless they follow a join.
func (l outcomeList) addResults(
	ctx context.Context, api *Remote, results iter.Seq2[*operatorv1.ChunkResult, error],
) error {
	for res, err := range results {
		output := provenance.Output{Failure: tasktable.UnknownCause}
		var content heldOutput
		if err == nil && res.Output != nil {
			content, err = readResult(ctx, api, res, l.store.Store)
			output = provenance.Output{SHA256: sha256.Sum256(content.data), Size: res.Output.Size}
			if content.section != nil { // readResult has compared it with this hash.
				copy(output.SHA256[:], res.Output.Sha256)
			}
		}
		if _, replaced := errors.AsType[contentError](err); replaced { // The correction follows.
			continue
		}
		if err != nil {
			return err
		}
		if err := l.put(*cmp.Or(res.InputChunk, &res.Chunk), output, content); err != nil {
			return err
		}
	}
	return nil
}

// findSubjects sets r.Subject. It reads the files, because an output may have been corrected after it was written.
func (r *Recorder) findSubjects(ctx context.Context, outputs provenance.Outputs, convert provenance.Converter) error {
	files, err := convert.Convert(outputs)
	if err != nil {
		return err
	}
	r.Subject = files.List()
	if len(r.Subject) == 1 {
		joined := sha256.New()
		if err := concatenate(outputs, joined, false); err != nil {
			return err
		}
		r.Concatenated = provenance.Sum(joined.Sum(nil)) == r.Subject[0].Digest.SHA256
	}
	return provenance.CheckFiles(ctx, r.Subject)
}

// writeOutputs keeps the outputs that cannot be read from the subjects.
func (r *Recorder) writeOutputs(ctx context.Context, ws *Workspace, outputs provenance.Outputs) error {
	chunks := r.Unstored()
	if len(chunks) == 0 {
		return nil
	}
	name := r.file + provenance.OutputsSuffix
	out, err := openFile(ctx, name)
	if err != nil {
		return err
	}
	for _, chunk := range chunks {
		content, err := outputs.Section(chunk)
		if err == nil {
			_, err = io.Copy(out, content)
		}
		if err != nil {
			return out.Finish(err)
		}
	}
	ws.Logf("%s has the outputs before they were converted or joined: keep it beside %s", name, r.file)
	return out.Finish(nil)
}
