package pebblelog

import (
	"cmp"
	"encoding/binary"
	"errors"
	"path/filepath"
	"slices"
)

// A retiredRun is a range of segments that were removed, after their remaining records had become kept entries.
type retiredRun struct {
	first, last uint32
	before      tip    // the end of the log before the first segment, which that segment's header held
	end         uint64 // the last position in the last segment
}

const retiredRunSize = 4 + tipSize + 8

func retiredKey(first uint32) []byte {
	return binary.BigEndian.AppendUint32([]byte(retiredPrefix), first)
}

func (r retiredRun) value() []byte {
	return le.AppendUint64(r.before.append(le.AppendUint32(nil, r.last)), r.end)
}

func parseRetiredRun(k, v []byte) (retiredRun, error) {
	if len(k) != len(retiredPrefix)+4 || len(v) != retiredRunSize {
		return retiredRun{}, malformed("a range of retired segments", v)
	}
	return retiredRun{
		first:  binary.BigEndian.Uint32(k[len(retiredPrefix):]),
		last:   le.Uint32(v),
		before: parseTip((*[tipSize]byte)(v[4:])),
		end:    le.Uint64(v[4+tipSize:]),
	}, nil
}

// loadRetired reads the retired segments. A crash may have left their files, which are ignored.
func (s *segments) loadRetired(x *diskIndex) error {
	var runs []retiredRun
	err := eachKey(x.db, retiredPrefix, retiredEnd, func(k, v []byte) error {
		r, err := parseRetiredRun(k, v)
		runs = append(runs, r)
		return err
	})
	s.retired.Store(&runs)
	for n := range s.dirs {
		if _, retired := s.retiredRunOf(n); retired {
			delete(s.dirs, n)
		}
	}
	return err
}

// retiredRunOf returns the run that has segment n, if there is one.
func (s *segments) retiredRunOf(n uint32) (retiredRun, bool) {
	runs := *s.retired.Load()
	i, _ := slices.BinarySearchFunc(runs, n, func(r retiredRun, n uint32) int { return cmp.Compare(r.last, n) })
	if i == len(runs) || runs[i].first > n {
		return retiredRun{}, false
	}
	return runs[i], true
}

// isRetired reports whether the segment that had a position was retired.
func (s *segments) isRetired(pos uint64) bool {
	runs := *s.retired.Load()
	i, _ := slices.BinarySearchFunc(runs, pos, func(r retiredRun, pos uint64) int { return cmp.Compare(r.end, pos) })
	return i < len(runs) && runs[i].before.last < pos
}

// withRetired returns the runs after another one has been added, and the run that contains it.
func withRetired(runs []retiredRun, added retiredRun) ([]retiredRun, retiredRun) {
	from, _ := slices.BinarySearchFunc(runs, added.first, func(r retiredRun, n uint32) int { return cmp.Compare(r.first, n) })
	to := from
	if to < len(runs) && runs[to].first == added.last+1 {
		added.last = runs[to].last
		added.end = runs[to].end
		to++
	}
	if from > 0 && runs[from-1].last+1 == added.first {
		from--
		added.first = runs[from].first
		added.before = runs[from].before
	}
	return slices.Replace(slices.Clone(runs), from, to, added), added
}

// forget removes a retired segment from the list.
func (s *segments) forget(n uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.dirs, n)
	s.changes++
	s.evict(n)
}

// numbers returns the sorted numbers of the segments that exist and precede the segment end.
func (s *segments) numbers(end uint32) (numbers []uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := range s.dirs {
		if n < end {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// removeRetired removes the files of retired segments, including those that a crash has left.
func (m *maintainer) removeRetired() error {
	s := m.segments
	numbers, err := s.list(s.dir)
	for _, n := range numbers {
		if _, retired := s.retiredRunOf(n); !retired {
			continue
		}
		// The segment goes last, so that the next call finds what this one leaves.
		name := filepath.Join(s.dir, segmentName(n))
		err = errors.Join(err, s.fs.RemoveAll(m.summaries.path(n)), s.fs.RemoveAll(name+tempSuffix), s.fs.Remove(name))
	}
	return err
}
