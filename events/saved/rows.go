package saved

import (
	"iter"
	"strings"

	"github.com/RaduBerinde/btreemap"
	"github.com/cockroachdb/pebble/v2"
)

// Rows are the keys and values of a [Table], in the order of the keys. A key must begin with a letter.
//
// The methods return no errors. After a failed read they behave as if rows were missing, and the table discards the
// work of the function that has used them.
type Rows struct {
	unsaved      *btreemap.BTreeMap[string, change]
	unsavedBytes int
	disk         *pebble.Iterator // shows the database as of the last save; nil if there is none
	err          error            // the first failure
	key          []byte           // scratch space for Get
	changed      func()           // if not nil, it is called after each change, and may save the rows
}

// A change is a row that has been set or deleted since the last save.
type change struct {
	value   string
	deleted bool
}

// changeOverhead is the memory in bytes that a change takes in addition to its key and value.
const changeOverhead = 64

func (r *Rows) clearUnsaved() {
	r.unsaved = btreemap.New[string, change](16, strings.Compare)
	r.unsavedBytes = 0
}

// Fail reports that a row is malformed, unless err is nil. The table is then rebuilt.
func (r *Rows) Fail(err error) {
	if r.err == nil {
		r.err = err
	}
}

// Get returns the value of a key, and whether it has one.
func (r *Rows) Get(key string) (string, bool) {
	if _, c, ok := r.unsaved.Get(key); ok {
		return c.value, !c.deleted
	}
	if r.disk == nil || r.err != nil {
		return "", false
	}
	r.key = append(r.key[:0], key...)
	if !r.disk.SeekPrefixGE(r.key) { // With Pebble's default comparer, the prefix is the whole key.
		r.Fail(r.disk.Error())
		return "", false
	}
	value, err := r.disk.ValueAndErr()
	r.Fail(err)
	return string(value), err == nil
}

// Scan yields the rows whose keys begin with prefix, in order and without the prefix. The rows must not be changed
// during the scan.
func (r *Rows) Scan(prefix string) iter.Seq2[string, string] { return r.ScanFrom(prefix, "") }

// ScanFrom is like [Rows.Scan], but omits the rows before the key prefix+first.
func (r *Rows) ScanFrom(prefix, first string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		end := successor(prefix)
		key, c, more := r.firstChange(btreemap.GE(prefix+first), end)
		// yieldChanges yields the unsaved rows up to and including last.
		yieldChanges := func(last string) bool {
			for more && key <= last {
				if !c.deleted && !yield(key[len(prefix):], c.value) {
					return false
				}
				key, c, more = r.firstChange(btreemap.GT(key), end)
			}
			return true
		}
		for stored, value := range r.scanDisk(prefix+first, end) {
			changed := more && key <= stored && r.unsaved.Has(stored)
			if !yieldChanges(stored) || !changed && !yield(stored[len(prefix):], value) {
				return
			}
		}
		yieldChanges(end)
	}
}

func (r *Rows) firstChange(from btreemap.LowerBound[string], end string) (string, change, bool) {
	for key, c := range r.unsaved.Ascend(from, btreemap.LT(end)) {
		return key, c, true
	}
	return "", change{}, false
}

func (r *Rows) scanDisk(from, end string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		if r.disk == nil || r.err != nil {
			return
		}
		bounds := &pebble.IterOptions{LowerBound: []byte(from), UpperBound: []byte(end)}
		it, err := r.disk.Clone(pebble.CloneOptions{IterOptions: bounds})
		if err != nil {
			r.Fail(err)
			return
		}
		defer func() { r.Fail(it.Close()) }()
		for ok := it.First(); ok; ok = it.Next() {
			value, err := it.ValueAndErr()
			r.Fail(err)
			if err != nil || !yield(string(it.Key()), string(value)) {
				return
			}
		}
	}
}

// successor returns the first key after all those that begin with prefix.
func successor(prefix string) string {
	end := []byte(prefix)
	for end[len(end)-1] == 0xff { // The first byte is a letter.
		end = end[:len(end)-1]
	}
	end[len(end)-1]++
	return string(end)
}

// Set sets the value of a key.
func (r *Rows) Set(key, value string) { r.put(key, change{value: value}) }

// Delete removes a key, if it exists.
func (r *Rows) Delete(key string) {
	if r.disk != nil {
		r.put(key, change{deleted: true})
	} else if _, old, ok := r.unsaved.Delete(key); ok {
		r.unsavedBytes -= len(key) + len(old.value) + changeOverhead
	}
}

func (r *Rows) put(key string, c change) {
	_, old, replaced := r.unsaved.ReplaceOrInsert(key, c)
	r.unsavedBytes += len(c.value) - len(old.value)
	if !replaced {
		r.unsavedBytes += len(key) + changeOverhead
	}
	if r.changed != nil {
		r.changed()
	}
}

// clone returns rows that later changes do not affect. It takes constant time. The caller must detach them.
func (r *Rows) clone() *Rows {
	c := &Rows{unsaved: r.unsaved.Clone()}
	if r.disk != nil {
		c.disk, c.err = r.disk.Clone(pebble.CloneOptions{})
	}
	return c
}

// attach makes the rows show the current content of a database.
func (r *Rows) attach(db *database) {
	r.detach()
	it, err := db.NewIter(nil)
	r.Fail(err)
	r.disk = it
}

func (r *Rows) detach() {
	if r.disk != nil {
		r.Fail(r.disk.Close())
		r.disk = nil
	}
}
