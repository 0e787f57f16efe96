package chain

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/shardy-network/orchestrator/events/durable"
)

const (
	segmentMagic      = "shardy blocks 1\n" // followed by the genesis hash
	segmentHeaderSize = len(segmentMagic) + 32
	segmentSuffix     = ".blocks"
	indexSuffix       = ".index"
	maxSegment        = 1 << 30
	maxOpenSegments   = 8 // full segments kept open for reading
)

// segments stores blocks in a sequence of files without gaps, of which only the last one grows. It
// has one writer and any number of readers.
type segments struct {
	dir     string
	genesis ledgerHash
	limit   int64 // size in bytes at which a segment is full

	mu    sync.Mutex // guards the fields below; held during disk reads but not writes
	first []uint64   // first height of each segment, ascending; empty if there is no block
	next  uint64     // height of the next block
	last  *segment   // the segment being appended to; nil if first is empty
	size  int64      // size of last, in bytes
	open  []*segment // open full segments, most recently used first
}

// segment is an open segment file.
type segment struct {
	first   uint64
	file    *os.File
	offsets []uint32 // file offset of each record
}

func (s *segments) path(first uint64, suffix string) string {
	return filepath.Join(s.dir, fmt.Sprintf("%020d%s", first, suffix))
}

// openSegmentsIn opens a directory of segments. It truncates a damaged record at the end of the
// last segment. It returns ErrDamaged instead if a later record proves that the damaged one had
// been synced.
func openSegmentsIn(dir string, genesis ledgerHash, limit int64) (*segments, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := durable.Sweep(dir); err != nil {
		return nil, err
	}
	s := &segments{dir: dir, genesis: genesis, limit: limit}
	first, err := listHeights(dir, segmentSuffix)
	if err != nil || len(first) == 0 {
		return s, err
	}
	s.first = first
	return s, s.openLast()
}

// listHeights returns, in ascending order, the heights in the names of the directory's entries that
// have the given suffix.
func listHeights(dir, suffix string) ([]uint64, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var heights []uint64
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name(), suffix)
		if h, err := strconv.ParseUint(name, 10, 64); ok && err == nil && len(name) == 20 {
			heights = append(heights, h)
		}
	}
	slices.Sort(heights)
	return heights, nil
}

// openLast indexes the last segment and truncates its torn tail, if any.
func (s *segments) openLast() error {
	first := s.first[len(s.first)-1]
	data, f, err := s.load(first)
	if err != nil {
		return err
	}
	seg := &segment{first: first, file: f}
	end, next, err := scan(data, first, func(at int, _ record) { seg.offsets = append(seg.offsets, uint32(at)) })
	if err == nil && end < len(data) {
		err = cutTail(f, end)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("segment %d: %w", first, err), f.Close())
	}
	s.last, s.size, s.next = seg, int64(end), next
	return nil
}

// load reads a whole segment and also returns its file, open for writing.
func (s *segments) load(first uint64) ([]byte, *os.File, error) {
	f, err := os.OpenFile(s.path(first, segmentSuffix), os.O_RDWR, 0)
	if err != nil {
		return nil, nil, err
	}
	data, err := s.readAll(f, first)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	return data, f, nil
}

func (s *segments) readAll(f *os.File, first uint64) ([]byte, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Size() > maxSegment {
		return nil, fmt.Errorf("%w: segment %d has %d bytes", ErrDamaged, first, info.Size())
	}
	data := make([]byte, info.Size())
	if n, err := f.ReadAt(data, 0); n < len(data) {
		return nil, err
	}
	switch {
	case len(data) < segmentHeaderSize || string(data[:len(segmentMagic)]) != segmentMagic:
		return nil, fmt.Errorf("%w: segment %d has an invalid header", ErrDamaged, first)
	case ledgerHash(data[len(segmentMagic):segmentHeaderSize]) != s.genesis:
		return nil, fmt.Errorf("%w: segment %d belongs to another chain", ErrGenesis, first)
	}
	return data, nil
}

// scan visits the intact records at the start of a segment, and returns the offset at which they
// end and the height that follows them. Any remaining data is taken to be a write that a crash
// interrupted. However, if that data contains a record that was written after block next had been
// synced, durable data was lost, and scan returns ErrDamaged.
func scan(data []byte, first uint64, visit func(at int, r record)) (end int, next uint64, err error) {
	end, next = segmentHeaderSize, first
	for end < len(data) {
		r, err := cutRecord(data[end:])
		if err != nil {
			break
		}
		if r.height != next {
			return 0, 0, fmt.Errorf("%w: found block %d, want %d", ErrDamaged, r.height, next)
		}
		visit(end, r)
		end += r.size
		next++
	}
	for at := end + 1; at+recordHeaderSize <= len(data); at++ {
		height := binary.BigEndian.Uint64(data[at+8:])
		if height <= next || height-next > maxSegment/recordHeaderSize {
			continue
		}
		if r, err := cutRecord(data[at:]); err == nil && r.synced >= next {
			return 0, 0, fmt.Errorf("%w: block %d cannot be read, although blocks after it can", ErrDamaged, next)
		}
	}
	return end, next, nil
}

func cutTail(f *os.File, end int) error {
	if err := f.Truncate(int64(end)); err != nil {
		return err
	}
	return f.Sync()
}

// low returns the oldest retained height, or s.next if there is no block.
func (s *segments) low() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.first) == 0 {
		return s.next
	}
	return s.first[0]
}

// append writes and syncs the records of consecutive blocks, starting at s.next. After an error the
// contents of the disk are unknown, so nothing may be appended until the chain is reopened.
func (s *segments) append(records [][]byte) error {
	if s.last == nil || s.size >= s.limit {
		if err := s.startSegment(); err != nil {
			return err
		}
	}
	offsets := make([]uint32, len(records))
	at := s.size
	var all []byte
	for i, r := range records {
		offsets[i] = uint32(at)
		at += int64(len(r))
		all = append(all, r...)
	}
	if _, err := s.last.file.WriteAt(all, s.size); err != nil {
		return err
	}
	if err := s.last.file.Sync(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last.offsets = append(s.last.offsets, offsets...)
	s.size = at
	s.next += uint64(len(records))
	return nil
}

// startSegment writes the index of the full segment and creates a new segment for the next block.
func (s *segments) startSegment() error {
	if s.last != nil {
		if err := durable.Replace(s.path(s.last.first, indexSuffix), encodeIndex(s.last.offsets)); err != nil {
			return err
		}
	}
	path := s.path(s.next, segmentSuffix)
	if err := durable.Replace(path, []byte(segmentMagic), s.genesis[:]); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.last != nil {
		s.keepOpen(s.last)
	}
	s.first = append(s.first, s.next)
	s.last, s.size = &segment{first: s.next, file: f}, int64(segmentHeaderSize)
	return nil
}

// keepOpen adds a segment to the front of s.open and closes the least recently used one if there
// are too many. s.mu must be held.
func (s *segments) keepOpen(seg *segment) {
	s.open = slices.Insert(s.open, 0, seg)
	if n := len(s.open); n > maxOpenSegments {
		_ = s.open[n-1].file.Close() // The file has no unsynced writes.
		s.open = s.open[:n-1]
	}
}

// read returns the record of the block at height.
func (s *segments) read(height uint64) (record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if height >= s.next {
		return record{}, fmt.Errorf("%w: block %d", ErrNotFound, height)
	}
	if len(s.first) == 0 || height < s.first[0] {
		return record{}, fmt.Errorf("%w: block %d", ErrPruned, height)
	}
	seg, err := s.find(height)
	if err != nil {
		return record{}, err
	}
	i := height - seg.first
	if i >= uint64(len(seg.offsets)) {
		return record{}, fmt.Errorf("%w: segment %d ends before block %d", ErrDamaged, seg.first, height)
	}
	return seg.read(int64(seg.offsets[i]), height)
}

func (seg *segment) read(at int64, height uint64) (record, error) {
	var head [recordHeaderSize]byte
	if _, err := seg.file.ReadAt(head[:], at); err != nil {
		return record{}, fmt.Errorf("%w: block %d: %w", ErrDamaged, height, err)
	}
	length := binary.BigEndian.Uint32(head[:])
	if length > maxBody {
		return record{}, fmt.Errorf("%w: block %d has %d bytes", ErrDamaged, height, length)
	}
	b := make([]byte, recordHeaderSize+int(length))
	if _, err := seg.file.ReadAt(b, at); err != nil {
		return record{}, fmt.Errorf("%w: block %d: %w", ErrDamaged, height, err)
	}
	r, err := cutRecord(b)
	if err != nil || r.height != height {
		return record{}, fmt.Errorf("%w: the record of block %d is corrupt or misplaced", ErrDamaged, height)
	}
	return r, nil
}

// find returns the segment that contains height, opening it if necessary. s.mu must be held.
func (s *segments) find(height uint64) (*segment, error) {
	if height >= s.last.first {
		return s.last, nil
	}
	n, found := slices.BinarySearch(s.first, height)
	if !found {
		n--
	}
	for i, seg := range s.open {
		if seg.first == s.first[n] {
			s.open = slices.Insert(slices.Delete(s.open, i, i+1), 0, seg)
			return seg, nil
		}
	}
	seg, err := s.openFull(s.first[n], s.first[n+1]-s.first[n])
	if err != nil {
		return nil, err
	}
	s.keepOpen(seg)
	return seg, nil
}

// openFull opens a full segment of count blocks. If its index is missing or invalid, it scans the
// segment and rewrites the index.
func (s *segments) openFull(first, count uint64) (*segment, error) {
	index, err := os.ReadFile(s.path(first, indexSuffix))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if offsets, ok := decodeIndex(index); ok && uint64(len(offsets)) == count {
		f, err := os.Open(s.path(first, segmentSuffix))
		return &segment{first: first, file: f, offsets: offsets}, err
	}
	data, f, err := s.load(first)
	if err != nil {
		return nil, err
	}
	seg := &segment{first: first, file: f}
	_, next, err := scan(data, first, func(at int, _ record) { seg.offsets = append(seg.offsets, uint32(at)) })
	if err == nil && next != first+count {
		err = fmt.Errorf("%w: block %d cannot be read", ErrDamaged, next)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	// A missing index only slows down the next open, so ignore the error.
	_ = durable.Replace(s.path(first, indexSuffix), encodeIndex(seg.offsets))
	return seg, nil
}

func encodeIndex(offsets []uint32) []byte {
	b := make([]byte, 0, 4*len(offsets)+4)
	for _, o := range offsets {
		b = binary.BigEndian.AppendUint32(b, o)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

func decodeIndex(b []byte) (offsets []uint32, ok bool) {
	n := len(b) - 4
	if n < 0 || n%4 != 0 || crc32.Checksum(b[:n], castagnoli) != binary.BigEndian.Uint32(b[n:]) {
		return nil, false
	}
	for ; len(b) > 4; b = b[4:] {
		offsets = append(offsets, binary.BigEndian.Uint32(b))
	}
	return offsets, true
}

// prune removes, oldest first, the full segments that contain only blocks below the given height.
func (s *segments) prune(below uint64) error {
	for {
		s.mu.Lock()
		if len(s.first) < 2 || s.first[1] > below {
			s.mu.Unlock()
			return nil
		}
		gone := s.first[0]
		s.first = slices.Delete(slices.Clone(s.first), 0, 1)
		s.closeSegment(gone)
		s.mu.Unlock()
		if err := s.remove(gone); err != nil {
			return err
		}
	}
}

// closeSegment closes a full segment if it is open. s.mu must be held.
func (s *segments) closeSegment(first uint64) {
	s.open = slices.DeleteFunc(s.open, func(seg *segment) bool {
		if seg.first == first {
			_ = seg.file.Close() // The file has no unsynced writes.
		}
		return seg.first == first
	})
}

func (s *segments) remove(first uint64) error {
	if err := os.Remove(s.path(first, indexSuffix)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Remove(s.path(first, segmentSuffix)); err != nil {
		return err
	}
	return durable.SyncDir(s.dir)
}

// restart removes all blocks and makes next the height of the next block to append. It is used for
// an empty chain, and after a snapshot that is ahead of the stored blocks.
func (s *segments) restart(next uint64) error {
	s.mu.Lock()
	first, last := s.first, s.last
	s.first, s.last, s.size, s.next = nil, nil, 0, next
	for _, f := range first {
		s.closeSegment(f)
	}
	s.mu.Unlock()
	if last != nil {
		if err := last.file.Close(); err != nil {
			return err
		}
	}
	for _, f := range first {
		if err := s.remove(f); err != nil {
			return err
		}
	}
	return nil
}

func (s *segments) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var errs []error
	for _, seg := range s.open {
		errs = append(errs, seg.file.Close())
	}
	if s.last != nil {
		errs = append(errs, s.last.file.Close())
	}
	s.open, s.last, s.first = nil, nil, nil
	return errors.Join(errs...)
}
