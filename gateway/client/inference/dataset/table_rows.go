package dataset

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// indexIntervalBytes is the minimum distance between the entries of a table's index.
const indexIntervalBytes = 64 << 10

// tableRows gives random access to the samples of a table, after a [tableScan] has indexed them.
type tableRows struct {
	tableForm
	in *inputFile
	dialect
	encoders []*cellEncoder // of each input; nil for texts, whose rows a Corpus checks and reads
	count    int
	index    []indexEntry

	mu      sync.Mutex  // guards the fields below
	cached  int         // the first sample in origins
	origins []rowOrigin // of the samples from one index entry to the next
}

// An indexEntry allows reading a sample without parsing all rows before it.
type indexEntry struct {
	sample int
	at     position
}

type rowOrigin struct {
	line int
	id   string
}

// checkWidth returns an error unless a record has a cell for every column and no other value. It
// may end in as many delimiters as the header or the first sample.
func (f *tableForm) checkWidth(r *record) error {
	n, width, first := len(r.cells), f.columns.width, &f.samples[0]
	padded := n == len(first.cells) || f.header != nil && n == len(f.header.cells)
	if n == width || n > width && padded && filledWidth(r.cells) <= width {
		return nil
	}
	if f.header != nil {
		first = f.header
	}
	return fmt.Errorf("line %d has %s (%s), but line %d has %d", r.line, phrase.Count(n, "value"), listNames(r.cells), first.line, width)
}

// appendSample encodes the sample in a record.
func (t *tableRows) appendSample(to []byte, r *record) ([]byte, error) {
	err := t.checkWidth(r)
	if err != nil {
		return nil, err
	}
	for i, e := range t.encoders {
		for _, column := range t.inputs[i] {
			if to, err = e.appendCell(to, r.cells[column]); err != nil {
				return nil, fmt.Errorf("line %d, column %s: %s %w", r.line, t.columns.label(column), quote(r.cells[column]), err)
			}
		}
	}
	return to, nil
}

// entryOf returns the position in t.index of the last entry that is not after the sample.
func (t *tableRows) entryOf(sample int) int {
	i, found := slices.BinarySearchFunc(t.index, sample, func(e indexEntry, sample int) int { return e.sample - sample })
	if !found {
		i--
	}
	return i
}

// each calls f with the records of the samples from first to end-1.
func (t *tableRows) each(first, end int, f func(*record) error) error {
	entry := t.index[t.entryOf(first)]
	records := newRecordReader(t.in, t.dialect, entry.at)
	for sample := entry.sample; sample < end; {
		r, err := records.read()
		if err == nil && r.isEmpty() {
			continue
		}
		if err == nil && sample >= first {
			err = f(&r)
		}
		if err != nil {
			return inputErrorf("%s changed while it was being read: %w", t.in.name, err)
		}
		sample++
	}
	return nil
}

// read implements [Samples.Read].
func (t *tableRows) read(at, count int) (all []byte, err error) {
	err = t.each(at, at+count, func(r *record) (err error) {
		all, err = t.appendSample(all, r)
		return err
	})
	return all, err
}

// origin returns the line and the id of a sample. It reads the ids again, a few at a time, because
// those of a large table may not fit in memory.
func (t *tableRows) origin(sample int) (line int, id string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if sample < t.cached || sample >= t.cached+len(t.origins) {
		i, end := t.entryOf(sample), t.count
		if i+1 < len(t.index) {
			end = t.index[i+1].sample
		}
		t.cached, t.origins = t.index[i].sample, t.origins[:0]
		if err := t.each(t.cached, end, t.cacheOrigin); err != nil {
			return 0, "", err
		}
	}
	o := t.origins[sample-t.cached]
	return o.line, o.id, nil
}

func (t *tableRows) cacheOrigin(r *record) error {
	if err := t.checkWidth(r); err != nil {
		return err
	}
	o := rowOrigin{line: r.line}
	if t.id >= 0 {
		o.id = strings.TrimSpace(r.cells[t.id])
	}
	t.origins = append(t.origins, o)
	return nil
}
