package dataset

import (
	"fmt"
	"sort"
	"strconv"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// Samples is the input of a network. The data is read on demand, chunk by chunk, so that little of
// it is in memory at a time.
type Samples struct {
	Count       int
	MaxPerChunk int      // replaces the usual targets for the size of a chunk, unless it is 0
	names       []string // display names; if nil, samples are numbered from 1
	// Read returns count samples, starting at index at, encoded as workers receive them. It is safe
	// for concurrent use.
	Read    func(at, count int) ([]byte, error)
	Images  *ImageTarget    // nil unless the samples are images
	Notes   []string        // warnings about ignored parts of the input
	Skipped []SkippedSample // in the order of the input; Count does not include them

	// origin returns the line and the id of sample i. It is nil unless the samples are lines of a file.
	origin   func(i int) (line int, id string, err error)
	idColumn string // the heading of the ids; empty if the samples have none
}

// A SkippedSample is an image or a text that cannot be read.
type SkippedSample struct {
	Reason error
	index  int // in the input
	line   int // 0 for an image
}

// Name returns the name of sample i for messages: its id, its file name or its number.
func (s *Samples) Name(i int) string {
	name, err := s.resultName(i)
	if err != nil {
		return strconv.Itoa(s.inputIndex(i) + 1)
	}
	return name
}

// resultName returns the name of sample i in the results. Reading an id can fail.
func (s *Samples) resultName(i int) (string, error) {
	switch {
	case s.idColumn != "":
		_, id, err := s.origin(i)
		return id, err
	case s.names != nil:
		return s.names[i], nil
	}
	return strconv.Itoa(s.inputIndex(i) + 1), nil
}

// unicodeName is like resultName, for a format that cannot hold the bytes of a file name that is not UTF-8.
func (s *Samples) unicodeName(i int) (string, error) {
	name, err := s.resultName(i)
	return safetext.UTF8(name), err
}

// checkNames adds a note if a file name is not UTF-8. It returns an error if another file has the escaped name.
func (s *Samples) checkNames() error {
	escaped := map[string]bool{}
	for _, name := range s.names {
		if !utf8.ValidString(name) {
			if len(escaped) == 0 {
				s.Notes = append(s.Notes, fmt.Sprintf(
					`file names that are not UTF-8, such as %q, have \xNN for those bytes in JSON and .npz results`, name,
				))
			}
			escaped[safetext.UTF8(name)] = false
		}
	}
	for _, name := range s.names {
		name = safetext.UTF8(name)
		taken, ok := escaped[name]
		if taken {
			return inputErrorf("two files would both be called %s, because a name is not UTF-8: rename one", name)
		}
		if ok {
			escaped[name] = true
		}
	}
	return nil
}

// inputIndex returns the index of sample i in the input, in which skipped samples count too.
func (s *Samples) inputIndex(i int) int {
	return i + sort.Search(len(s.Skipped), func(k int) bool { return s.Skipped[k].index-k > i })
}

// inputCount returns the number of samples in the input, including skipped ones.
func (s *Samples) inputCount() int { return s.Count + len(s.Skipped) }

// Describe identifies sample i so that a user can find it in the input, for example as
// `sample "A17" (line 5)`, "sample 4 (line 5)" or "sample 4".
func (s *Samples) Describe(i int) string {
	name := s.Name(i)
	if s.idColumn != "" || s.names != nil {
		name = strconv.Quote(name)
	}
	if s.origin != nil {
		if line, _, err := s.origin(i); err == nil {
			return fmt.Sprintf("sample %s (line %d)", name, line)
		}
	}
	return "sample " + name
}
