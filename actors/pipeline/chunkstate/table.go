package chunkstate

import (
	"iter"
	"slices"
)

// Counts are the sums over the records of a stage.
type Counts struct {
	Settled, Failed uint32
	Checked         uint32 // outputs that the referee has computed
	CheckedFailures uint32
	Recomputing     uint32
	Bytes           uint64 // the size of the outputs
}

// Verified returns the number of outputs.
func (c Counts) Verified() uint32 { return c.Settled - c.Failed }

// Replace counts one record instead of another.
func (c *Counts) Replace(old, r Record) {
	c.Settled += one(r.Settled) - one(old.Settled)
	c.Failed += one(r.Failed()) - one(old.Failed())
	c.Checked += one(r.Checked && r.Verified) - one(old.Checked && old.Verified)
	c.CheckedFailures += one(r.Checked && r.Failed()) - one(old.Checked && old.Failed())
	c.Recomputing += one(r.History().Next != "") - one(old.History().Next != "")
	c.Bytes += r.size - old.size
}

func one(b bool) uint32 {
	if b {
		return 1
	}
	return 0
}

const pageSize = 128

type page [pageSize]Record

// A Table holds the records of one stage, in about 90 bytes each. It is immutable. Pages are copied on write, so an
// older Table remains valid, and a batch of changes copies only the pages that it touches.
type Table struct {
	Counts
	pages []*page
}

func (t Table) page(i int) *page {
	if i < len(t.pages) {
		return t.pages[i]
	}
	return nil
}

// At returns the record of a chunk.
func (t Table) At(chunk uint32) Record {
	if p := t.page(int(chunk / pageSize)); p != nil {
		return p[chunk%pageSize]
	}
	return Record{}
}

// All yields the records that are not zero, in order.
func (t Table) All() iter.Seq2[uint32, Record] { return t.Since(Table{}) }

// Since yields the records that may differ from those of an earlier version of the table.
func (t Table) Since(old Table) iter.Seq2[uint32, Record] {
	return func(yield func(uint32, Record) bool) {
		for i, p := range t.pages {
			if p == nil || p == old.page(i) {
				continue
			}
			for j := range p {
				chunk := uint32(i*pageSize + j)
				if p[j] != old.At(chunk) && !yield(chunk, p[j]) {
					return
				}
			}
		}
	}
}

// With returns the table after changes of its stage. The caller MUST have bounded their chunk numbers.
func (t Table) With(changes []Change) Table {
	next := Table{Counts: t.Counts, pages: slices.Clone(t.pages)}
	for _, c := range changes {
		i := int(c.Chunk / pageSize)
		for i >= len(next.pages) {
			next.pages = append(next.pages, nil)
		}
		switch next.pages[i] {
		case nil:
			next.pages[i] = new(page)
		case t.page(i):
			next.pages[i] = new(*t.pages[i])
		}
		record := &next.pages[i][c.Chunk%pageSize]
		changed := record.Apply(c)
		next.Replace(*record, changed)
		*record = changed
	}
	return next
}

// Equal reports whether two tables have the same records.
func (t Table) Equal(other Table) bool {
	for chunk := range uint32(max(len(t.pages), len(other.pages)) * pageSize) {
		a, b := t.At(chunk), other.At(chunk)
		sameHistory := a.History() == b.History()
		b.history = a.history
		if !sameHistory || a != b {
			return false
		}
	}
	return true
}
