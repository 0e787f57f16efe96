package credential

import (
	"io"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/framing"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
)

const (
	// maxFindings limits the findings of a search. Each task of a sweep could add its own.
	maxFindings = 100
	// maxRemembered limits the contents that a search remembers, in order to read the files of many tasks only once.
	maxRemembered = 100_000
	// QuickBytes is the amount of bulk data after which a search that is not thorough skips the rest.
	QuickBytes = 1 << 20
)

// A Search collects the credentials in the parts of one run. The zero value is ready to use.
type Search struct {
	// Thorough also reads all bulk data, which is the input and the files that are too large for settings.
	Thorough bool
	Findings []string // for example "API_KEY in the environment"

	bulkBytes int
	seen      map[uint64]bool
}

// Add adds a finding, unless what is empty.
func (s *Search) Add(what, where string) {
	finding := what + " in " + where
	if what != "" && len(s.Findings) < maxFindings && !slices.Contains(s.Findings, finding) {
		s.Findings = append(s.Findings, finding)
	}
}

// WantsBulk reports whether the search still reads bulk data.
func (s *Search) WantsBulk() bool { return s.Thorough || s.bulkBytes < QuickBytes }

// Command examines arguments and variables. A parameter of a sweep is such a variable.
func (s *Search) Command(args, env []string) {
	s.Add(inData(argumentSettings(args)), "the arguments")
	for _, variable := range env {
		where := "the environment"
		variable, isParameter := strings.CutPrefix(variable, sweep.VariablePrefix)
		name, value, _ := strings.Cut(variable, "=")
		if isParameter {
			where = "the parameter " + name
		}
		if mayNameSecret([]byte(name)) && looksSecret(name, value) { // Either may have spaces, which would end it in a file.
			s.Add(name, where)
		} else {
			s.Add(inData([]byte(variable)), where)
		}
	}
}

// File examines a file with the given name.
func (s *Search) File(name string, data []byte, where string) {
	if len(data) > maxSettingsBytes {
		s.Bulk(name, data, where)
	} else if s.isNew(name, data) {
		s.Add(InFile(name, data), where)
	}
}

// Bulk is like [Search.File] for input of any size. The name may be empty.
func (s *Search) Bulk(name string, data []byte, where string) {
	if !s.Thorough {
		data = data[:min(len(data), QuickBytes)]
	}
	if len(data) > 0 && s.WantsBulk() && s.isNew(name, data) {
		s.bulkBytes += len(data)
		s.Add(InFile(name, data), where)
	}
}

// Large is like [Search.File] for content that is not in memory. It reads pieces that overlap by more than a credential's size.
func (s *Search) Large(name string, content io.ReaderAt, size int64, where string) error {
	if size <= maxSettingsBytes {
		data := make([]byte, size)
		_, err := io.ReadFull(io.NewSectionReader(content, 0, size), data)
		s.File(name, data, where)
		return err
	}
	var buf []byte
	for at := int64(0); at < size && s.WantsBulk(); at += QuickBytes {
		n := min(size-at, QuickBytes+maxSettingsBytes)
		buf = slices.Grow(buf[:0], int(n))[:n]
		if _, err := io.ReadFull(io.NewSectionReader(content, at, n), buf); err != nil {
			return err
		}
		s.Bulk(name, buf, where)
	}
	return nil
}

// LargeTask is like [Search.Task] for a task whose chunk is not in memory.
func (s *Search) LargeTask(plan *sweep.Plan, number int) error {
	env, args, files, stdin, err := plan.Parts(number)
	if err != nil {
		return err
	}
	s.Command(args, env)
	examine := func(f sweep.File, where string) error {
		if f.Content != nil {
			return s.Large(f.Path, f.Content, f.Size, where)
		}
		data, err := f.Read()
		s.File(f.Path, data, where)
		return err
	}
	for _, f := range files {
		if err := examine(f, "the file "+f.Path); err != nil {
			return err
		}
	}
	return examine(stdin, "the standard input of a task")
}

func (s *Search) isNew(name string, data []byte) bool {
	sum := xxhash.Sum64(data) + 3*xxhash.Sum64String(name)
	if s.seen[sum] {
		return false
	}
	if s.seen == nil || len(s.seen) == maxRemembered {
		s.seen = map[uint64]bool{}
	}
	s.seen[sum] = true
	return true
}

// Task examines the chunk of a sweep's task.
func (s *Search) Task(chunk []byte) error {
	h, input, err := framing.CutHeader(chunk)
	s.Command(h.Args, h.Env)
	for _, f := range h.Files {
		s.File(f.Path, f.Data, "the file "+f.Path)
	}
	s.File("", input, "the standard input of a task")
	return err
}

// Module examines a module with its settings, as it is sent to be admitted. name is its file.
func (s *Search) Module(name string, module []byte) error {
	if !link.IsProgram(module) {
		s.Add(KeyIn(module), name)
		return nil
	}
	program, settings, err := link.Unbind(module)
	s.Add(KeyIn(program), name)
	s.Command(settings.Args, settings.Env)
	for _, f := range settings.Files {
		s.Data(f.Name, f.Data)
	}
	return err
}

// Data examines a small file that all chunks receive.
func (s *Search) Data(name string, data []byte) { s.Add(InFile(name, data), "--data "+name) }
