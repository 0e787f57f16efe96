package provenance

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
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/projections/tasktable"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// defaultBound is the share of wrong chunks, per million, that the default sample excludes.
	defaultBound = 50_000
	// firstDraw is the only draw, because a check ends at the first difference.
	firstDraw = 1
)

// Work is what this machine has derived from the command and the inputs of a statement.
type Work struct {
	Stages  []*Program
	Chunks  iter.Seq[client.Chunk] // Their origins must not have the content of a file.
	Convert Converter
	Notes   []string
	Tasks   tasktable.Tasks // of a sweep
	// MaxFailures is the number of chunks that the command may omit, in all stages together.
	MaxFailures uint32
}

// Options configures [Verify].
type Options struct {
	Machine
	File     string   // the absolute path of the provenance file
	Sample   uint32   // the number of chunks to compute; 0 selects a default
	Versions Versions // of this release
	// These are computed in addition to the sample: some chunks, and the tasks that have all the values NAME=VALUE.
	Chunks []uint
	Where  []string
}

// A verifier holds the state of one check.
type verifier struct {
	claim   *Statement
	work    Work
	options Options
	report  Report
	// otherRelease and otherCode, if not empty, are reasons why an honest run may have other chunks and files than
	// this machine derives, or other outputs than it computes.
	otherRelease, otherCode string
	// resumed and otherLimit, if not empty, are reasons why other chunks may have failed in an honest run.
	resumed, otherLimit string
	// otherGroups, if not empty, is a reason why a reduction may have joined other outputs in an honest run.
	otherGroups string

	// These are set by applyLimits.
	commanded []*Program // the stages with the command's memory
	earlier   []variant
	varied    atomic.Int32 // the number of chunks whose output only an earlier variant has
}

func (v *verifier) note(format string, args ...any) {
	v.report.Notes = append(v.report.Notes, fmt.Sprintf(format, args...))
}

// Verify checks the subjects of a statement, in its directory. The caller has compared its inputs, and has derived the
// work from nothing else. If the error is nil, at least one chunk was computed.
func Verify(ctx context.Context, s *Statement, w Work, o Options) (Report, error) {
	v := &verifier{claim: s, work: w, options: o}
	v.report = Report{Outputs: []string{}, Chunks: len(s.Chunks), Notes: w.Notes}
	for _, subject := range s.Subject {
		v.report.Outputs = append(v.report.Outputs, s.Locate(subject.Name))
	}
	v.report.Checked = min(len(s.Chunks), int(cmp.Or(o.Sample, sample.Size(uint32(len(s.Chunks)), defaultBound, firstDraw))))
	v.findReasons()
	for _, step := range []func(context.Context) error{v.compareStages, v.checkSubjects, v.checkOutputsFile, v.checkChunks} {
		if err := step(ctx); err != nil {
			return Report{}, err
		}
	}
	if v.otherCode != "" {
		v.report.Notes = append(v.report.Notes, v.otherCode+"; the computed outputs are equal all the same")
	}
	if v.report.Omitted > 0 {
		v.report.Unchecked = append(v.report.Unchecked, "the recorded causes and standard error of the omitted chunks")
	}
	if n := int(v.varied.Load()); n > 0 {
		v.note("the program's output depends on its memory: %s matched only with less memory or without segments", phrase.Count(n, "chunk"))
	}
	if s.enveloped {
		v.report.Unchecked = append(v.report.Unchecked, "the signatures of the envelope")
	}
	v.report.conclude(v.joins())
	return v.report, nil
}

// findReasons notes how the recorded release and limits differ from those of this check.
func (v *verifier) findReasons() {
	s := v.claim
	if recorded, own := s.Versions.client(), v.options.Versions.client(); recorded != own {
		v.otherRelease = fmt.Sprintf("the file was written by release %s, and this is %s", recorded, own)
	}
	// Under a higher limit, a job returns as much as its memory holds, but an earlier release lets it return the default.
	if s.OutputLimit != 0 && s.OutputLimit < sandbox.DefaultMaxOutput || s.OutputLimit > sandbox.DefaultMaxOutput && v.otherRelease != "" {
		v.otherLimit = fmt.Sprintf("the deployment has limited each output to %d bytes", s.OutputLimit)
	}
	for _, p := range v.work.Stages {
		p.inputLimit = max(s.InputLimit, maxChunkBytes)
		recorded := min(cmp.Or(p.ChunkBytes, groupBytes), cmp.Or(s.InputLimit, maxChunkBytes))
		if p.Feed == eventv1.StageFeed_STAGE_FEED_REDUCE && recorded != p.groupLimit() {
			v.otherGroups = fmt.Sprintf("the deployment has limited each group of a reduction to %d bytes", recorded)
		}
	}
}

// unless makes a difference inconclusive if there is a reason for which an honest run may have it.
func unless(reason string, err error) error {
	if e, ok := errors.AsType[*Error](err); !ok || !e.Differs || reason == "" {
		return err
	}
	return Uncheckedf("cannot reproduce the run: %v, but %s: check it with the run's versions and limits before you rely on it", err, reason)
}

func (v *verifier) compareStages(context.Context) error {
	recorded := v.claim.Stages
	if len(recorded) != len(v.work.Stages) {
		v.otherCode = v.otherRelease
		if v.otherRelease == "" {
			return Differencef("the command has %s, but the file has %d", phrase.Count(len(v.work.Stages), "stage"), len(recorded))
		}
		return nil
	}
	for i, p := range v.work.Stages {
		switch want := recorded[i]; {
		case p.Stage == want:
		case v.otherRelease != "":
			v.otherCode = v.otherRelease
		case p.Program != want.Program:
			return Differencef("the program or the settings of stage %d differ from the recorded ones", i+1)
		case p.Runtime.Name != "" && (p.Runtime != want.Runtime || p.Module != want.Module || p.Fuel != want.Fuel):
			v.otherCode = fmt.Sprintf("stage %d ran with another build or fuel limit of the runtime %s %.40q",
				i+1, p.Runtime.Name, want.Runtime.Version)
		case p.Module != want.Module:
			v.otherCode = fmt.Sprintf("an orchestrator of release %.80q has prepared the module of stage %d differently",
				v.claim.Versions.Orchestrator, i+1)
		default:
			return Differencef("the shared data or the fuel limit of stage %d differs from the recorded one", i+1)
		}
	}
	return nil
}

func (v *verifier) joins() bool { return slices.ContainsFunc(v.work.Stages, (*Program).Joins) }

// checkSubjects checks that the output files follow from the claimed outputs of the chunks.
func (v *verifier) checkSubjects(ctx context.Context) error {
	s := v.claim
	if !v.joins() && len(s.Outputs) != len(s.Chunks) {
		return Differencef("the file has %s for %s", phrase.Count(len(s.Outputs), "output"), phrase.Count(len(s.Chunks), "chunk"))
	}
	if !v.joins() && len(s.Intermediate) > 0 {
		return Differencef("the file has intermediate outputs, but no stage of the command joins outputs")
	}
	outputs, _ := s.storedOutputs(ctx, v.options.File)
	if err := outputs.EachSection(func(int, *io.SectionReader) error { return nil }); err != nil { // This names the chunk.
		return err
	}
	if err := CheckFiles(ctx, s.Subject); err != nil {
		return err
	}
	files, err := v.work.Convert.Convert(outputs)
	if err := cmp.Or(err, files.compare(s.Subject)); err != nil {
		return unless(v.otherRelease, err)
	}
	others, err := files.countOthers(ctx)
	if others > 0 {
		v.report.Unchecked = append(v.report.Unchecked, fmt.Sprintf("%s in %s", phrase.Count(others, "other file"), s.Locate(files.dir)))
	}
	return err
}

// checkOutputsFile looks for bytes that belong to no chunk. Other steps compare the rest with their digests.
func (v *verifier) checkOutputsFile(context.Context) error {
	_, size := v.claim.locations()
	name := v.options.File + OutputsSuffix
	switch info, err := os.Stat(name); {
	case size == 0:
		if err == nil { // An earlier run may have left it.
			v.report.Unchecked = append(v.report.Unchecked, filepath.Base(name)+", which this run does not need")
		}
	case err != nil:
		return err
	case info.Size() > size:
		return Differencef("%s has data after the output of the last chunk", name)
	}
	return nil
}

// checkOmissions compares the omissions that are known so far with the command's limit.
func (v *verifier) checkOmissions() error {
	if uint64(v.report.Omitted) <= uint64(v.work.MaxFailures) {
		return nil
	}
	return unless(v.resumed, Differencef("the output omits %s, more than the command's --max-failures %d",
		phrase.Count(v.report.Omitted, "chunk"), v.work.MaxFailures))
}

// checkChunks compares all chunks with their digests, and computes the sample.
func (v *verifier) checkChunks(ctx context.Context) error {
	// The recorded limit is untrusted. A file may only raise the default, because a lower one would excuse omissions.
	limit := uint64(sandbox.DefaultMaxOutput)
	for _, output := range v.claim.Intermediate {
		limit = max(limit, output.Size)
	}
	for _, output := range v.claim.Outputs {
		limit = max(limit, output.Size)
		if output.Failure != "" {
			v.report.Omitted++
		}
	}
	for _, p := range v.work.Stages {
		if len(v.work.Stages) > 1 { // The output of a single stage is only hashed.
			p.usualOutput = limit
		}
		p.MaxOutput = cmp.Or(p.MaxOutput, max(limit, min(v.claim.OutputLimit, p.memory)))
	}
	if err := v.applyLimits(); err != nil {
		return err
	}
	if err := v.checkOmissions(); err != nil {
		return err
	}
	boxes, err := v.options.open(v.work.Stages...)
	if err != nil {
		return err
	}
	defer boxes.close()
	if v.joins() {
		return v.checkJoined(ctx, boxes)
	}
	return v.computeSample(ctx, boxes, onlySum, len(v.work.Stages), v.claim.Outputs, func(i int, name string, res result) error {
		return v.compareResult(v.claim.Outputs[i], name, res)
	})
}

// computeSample reads the input once, and passes the result of each chosen chunk to handle, concurrently.
func (v *verifier) computeSample(
	ctx context.Context, boxes pool, use outputUse, stages int, claimed []Output, handle func(chunk int, name string, res result) error,
) error {
	chosen, err := v.choose(claimed)
	if err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(cap(boxes.idle) + 1) // One goroutine reads.
	group.Go(func() error {
		return v.eachChunk(ctx, func(i int, name string, chunk input) {
			if !chosen[i] {
				return
			}
			group.Go(func() error {
				res, err := v.compute(ctx, boxes, chunk, use, stages, claimed[i])
				if err != nil {
					return err
				}
				return handle(i, name, res)
			})
		})
	})
	return group.Wait()
}

// eachChunk calls do for each chunk of the input, and returns an error unless they are exactly the recorded ones.
func (v *verifier) eachChunk(ctx context.Context, do func(i int, name string, chunk input)) error {
	recorded := v.claim.Chunks
	i := 0
	for chunk := range v.work.Chunks {
		content, sum, err := readChunk(ctx, chunk)
		if err := cmp.Or(context.Cause(ctx), err); err != nil {
			return err
		}
		name := fmt.Sprint("chunk ", i)
		if chunk.Origin != "" {
			name += " (" + chunk.Origin + ")"
		}
		if i == len(recorded) || sum != recorded[i] {
			return unless(v.otherRelease, Differencef("the input of %s is not the recorded one", name))
		}
		do(i, name, content)
		i++
	}
	if i < len(recorded) {
		return unless(v.otherRelease, Differencef("the input has %s, but the file has %d", phrase.Count(i, "chunk"), len(recorded)))
	}
	return nil
}

// readChunk returns the content of a chunk, and its digest. A large chunk is read again when it is computed.
func readChunk(ctx context.Context, chunk client.Chunk) (input, Sum, error) {
	if chunk.Source == nil {
		data, err := chunk.Read()
		return input{data: data}, sha256.Sum256(data), err
	}
	first := sha256.New()
	_, err := chunk.Copy(ctx, first)
	sum := Sum(first.Sum(nil))
	load := func(ctx context.Context) iter.Seq2[[]byte, error] {
		return func(yield func([]byte, error) bool) {
			again := sha256.New()
			_, err := chunk.Copy(ctx, io.MultiWriter(again, partWriter(yield)))
			if err == nil && Sum(again.Sum(nil)) != sum {
				err = errors.New("it has changed during the check")
			}
			if err != nil && !errors.Is(err, io.ErrClosedPipe) {
				yield(nil, err)
			}
		}
	}
	return input{source: &sandbox.Source{Size: uint64(chunk.Size), Load: load}}, sum, err
}

// A partWriter yields what is written to it. It fails with io.ErrClosedPipe when no more is wanted.
type partWriter func([]byte, error) bool

func (yield partWriter) Write(p []byte) (int, error) {
	if !yield(p, nil) {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

func (v *verifier) compareResult(want Output, name string, res result) (err error) {
	switch omitted, failed := want.Failure != "", res.Status != sandbox.OK; {
	case omitted && !failed:
		err = unless(v.otherLimit, Differencef("%s was omitted as failed, but it succeeds on this machine", name))
	case failed && !omitted:
		err = unless(v.otherLimit, Differencef("%s has an output, but it ends with %s on this machine", name, res.Status))
	case !failed && res.sum != want.SHA256:
		err = Differencef("%s has another output on this machine", name)
	}
	return unless(v.otherCode, err)
}

// checkIntermediate computes the sample through the stages before the first join, and returns the outcomes of all chunks.
func (v *verifier) checkIntermediate(ctx context.Context, boxes pool, stages int) (*level, error) {
	l := v.options.newLevel(v.report.Chunks)
	_, kept := v.claim.storedOutputs(ctx, v.options.File)
	if len(kept.List) == 0 {
		if v.report.Checked < v.report.Chunks {
			return nil, Uncheckedf("the files match their digests, but no chunk was checked: a stage joins intermediate outputs, "+
				"which were not kept; to compute the whole run, set --sample %d", v.report.Chunks)
		}
		unknown := make([]Output, v.report.Chunks)
		return l, v.computeSample(ctx, boxes, wholeOutput, stages, unknown, func(i int, _ string, res result) error { return l.put(i, res) })
	}
	if err := l.load(kept); err != nil {
		return nil, err
	}
	return l, v.computeSample(ctx, boxes, onlySum, stages, kept.List, func(i int, name string, res result) error {
		return v.compareResult(kept.List[i], name, res)
	})
}

// checkJoined checks a pipeline in which a stage joins outputs. From that stage on, it computes every chunk: one of them
// can stand for the whole input, so a sample of them would bound nothing.
func (v *verifier) checkJoined(ctx context.Context, boxes pool) error {
	join := slices.IndexFunc(v.work.Stages, (*Program).Joins)
	l, err := v.checkIntermediate(ctx, boxes, join)
	if err != nil {
		return err
	}
	for _, p := range v.work.Stages[join:] {
		if err == nil {
			l, err = v.computeStage(ctx, boxes, p, l)
		}
	}
	if err == nil && len(l.results) != len(v.claim.Outputs) {
		err = Differencef("the last stage has %s, but the file has %d", phrase.Count(len(l.results), "chunk"), len(v.claim.Outputs))
	}
	for i := 0; err == nil && i < len(l.results); i++ {
		err = v.compareResult(v.claim.Outputs[i], fmt.Sprintf("chunk %d of the last stage", i), l.results[i])
	}
	return unless(cmp.Or(v.otherCode, v.otherLimit, v.otherGroups), cmp.Or(err, v.checkOmissions()))
}

// computeStage returns the results of a later stage, given those of the previous one.
func (v *verifier) computeStage(ctx context.Context, boxes pool, p *Program, l *level) (*level, error) {
	outputs := l.outputs()
	v.report.Omitted += len(l.results) - len(outputs)
	for {
		chunks, err := p.feed(outputs)
		if err != nil {
			return nil, err
		}
		l, err = v.options.runLevel(ctx, boxes, p, chunks)
		if err != nil || p.Feed != eventv1.StageFeed_STAGE_FEED_REDUCE || len(chunks) <= 1 {
			return l, err
		}
		outputs = l.outputs()
		if len(outputs) < len(chunks) {
			return nil, Differencef("a chunk of a reduction fails on this machine")
		}
	}
}
