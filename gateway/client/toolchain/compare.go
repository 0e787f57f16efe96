package toolchain

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// stdoutName is the name of standard output among the outputs, as in a job's archive.
const stdoutName = "stdout"

// excerptBytes is the number of bytes that are shown on each side of a difference.
const excerptBytes = 60

// An Outcome is the result of either build.
type Outcome struct {
	Failure string            // the cause, or empty if the run has succeeded
	Stderr  string            // the end of the native build's standard error, which is not compared
	Outputs map[string][]byte // standard output and the output files, by their names in a job's archive
}

// OutcomeOfJob converts the result of a program with the given settings.
func OutcomeOfJob(s link.Settings, res sandbox.Result) (Outcome, error) {
	if res.Status != sandbox.OK {
		return Outcome{Failure: res.Detail}, nil
	}
	if !s.OutputFiles && !s.KeepStderr {
		return Outcome{Outputs: map[string][]byte{stdoutName: res.Output}}, nil
	}
	o := Outcome{Outputs: map[string][]byte{stdoutName: nil}}
	for archive := tar.NewReader(bytes.NewReader(res.Output)); ; {
		member, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return o, nil
		}
		if err == nil && (!s.KeepStderr || member.Name != "stderr") {
			o.Outputs[member.Name], err = io.ReadAll(io.LimitReader(archive, int64(len(res.Output))))
		}
		if err != nil {
			return o, fmt.Errorf("read the output files: %w", err)
		}
	}
}

// A Difference describes a position, and what each build has there.
type Difference struct {
	Where  string `json:"where"`
	Job    string `json:"job"`
	Native string `json:"native"`
}

// Compare returns the first difference, or nil if the outputs are equal or both runs have failed. It begins with
// standard output, and takes the files in the order of their names.
func Compare(job, native Outcome) *Difference {
	switch {
	case job.Failure != "" && native.Failure != "":
		return nil
	case job.Failure != native.Failure:
		const ok = "success"
		return &Difference{Where: "the exit status", Job: cmp.Or(job.Failure, ok), Native: cmp.Or(native.Failure, ok)}
	}
	if d := compareBytes("standard output", job.Outputs[stdoutName], native.Outputs[stdoutName]); d != nil {
		return d
	}
	names := slices.AppendSeq(slices.Collect(maps.Keys(job.Outputs)), maps.Keys(native.Outputs))
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		where := fmt.Sprintf("the file %q", name)
		ours, inJob := job.Outputs[name]
		theirs, inNative := native.Outputs[name]
		if inJob != inNative {
			state := map[bool]string{true: "written", false: "not written"}
			return &Difference{Where: where, Job: state[inJob], Native: state[inNative]}
		}
		if d := compareBytes(where, ours, theirs); d != nil {
			return d
		}
	}
	return nil
}

func compareBytes(where string, job, native []byte) *Difference {
	if bytes.Equal(job, native) {
		return nil
	}
	at := 0
	for at < min(len(job), len(native)) && job[at] == native[at] {
		at++
	}
	return &Difference{
		Where:  fmt.Sprintf("%s, at line %d, byte %d", where, 1+bytes.Count(job[:at], []byte("\n")), 1+at),
		Job:    excerpt(job, at),
		Native: excerpt(native, at),
	}
}

// excerpt quotes the part of a line that surrounds an offset.
func excerpt(text []byte, at int) string {
	from := max(bytes.LastIndexByte(text[:at], '\n')+1, at-excerptBytes)
	if at == len(text) {
		return fmt.Sprintf("%q, where it ends", text[from:])
	}
	rest, _, _ := bytes.Cut(text[at:min(at+excerptBytes, len(text))], []byte("\n"))
	return fmt.Sprintf("%q", text[from:at+len(rest)])
}
