package pebblelog

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	segmentDir    = "segments"
	segmentSuffix = ".seg"
	tempSuffix    = ".new" // suffix of a file or directory that is not yet complete

	maxOpenSegments = 64 // not counting evicted segments that are still being read
)

func segmentName(n uint32) string { return fmt.Sprintf("%010d%s", n, segmentSuffix) }

// segments locates and reads the segment files, both in the log's own directory and in its
// archives. It is safe for concurrent use. A segment may be moved or replaced while it is read, but
// every frame that is not erased keeps its address, so the index never has to be updated.
type segments struct {
	fs      vfs.FS
	dir     string                       // directory of the segments that are not archived
	buffers sync.Pool                    // read buffers of type *[]byte
	retired atomic.Pointer[[]retiredRun] // in order; replaced, never modified

	mu   sync.Mutex        // guards the fields below
	dirs map[uint32]string // directory of each segment, by number
	open map[uint32]*segment
	// changes counts the calls of setDir. A file that was opened across one may have been replaced.
	changes uint64
}

// A segment is a segment file that is open for reading.
type segment struct {
	file   vfs.File
	salt   uint32
	before tip // end of the log when this segment was created
	refs   int // one per reader, plus one while in segments.open; guarded by segments.mu
}

// findSegments lists the segments of a log. If a segment is both in the log's directory and in an
// archive, the archived copy is used.
func findSegments(disk vfs.FS, dir string, archives []archive) (*segments, error) {
	s := &segments{fs: disk, dir: filepath.Join(dir, segmentDir), dirs: map[uint32]string{}, open: map[uint32]*segment{}}
	s.retired.Store(new([]retiredRun))
	s.buffers.New = func() any { return new([]byte) }
	dirs := []string{s.dir}
	for _, a := range archives {
		dirs = append(dirs, a.dir)
	}
	for _, segDir := range dirs {
		numbers, err := s.list(segDir)
		if err != nil {
			return nil, fmt.Errorf("event log: %w", err)
		}
		for _, n := range numbers {
			s.dirs[n] = segDir
		}
	}
	return s, nil
}

// list returns the sorted numbers of the segments in a directory.
func (s *segments) list(segDir string) (numbers []uint32, err error) {
	names, err := s.fs.List(segDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, name := range names {
		n, err := strconv.ParseUint(strings.TrimSuffix(name, segmentSuffix), 10, 32)
		if err == nil && n > 0 && segmentName(uint32(n)) == name {
			numbers = append(numbers, uint32(n))
		}
	}
	slices.Sort(numbers)
	return numbers, nil
}

// dirOf returns the directory of segment n, or "" if the segment does not exist.
func (s *segments) dirOf(n uint32) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.dirs[n]
}

func (s *segments) path(n uint32) string { return filepath.Join(s.dirOf(n), segmentName(n)) }

// setDir records the directory of a segment that was created, moved or replaced, and evicts its
// open file.
func (s *segments) setDir(n uint32, segDir string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dirs[n] = segDir
	s.changes++
	s.evict(n)
}

// evict removes segment n from the cache of open files. s.mu must be held.
func (s *segments) evict(n uint32) {
	if seg := s.open[n]; seg != nil {
		delete(s.open, n)
		seg.unref()
	}
}

// unref drops a reference, and closes the file with the last one. A reader can thus finish with a
// file that has been evicted or replaced. segments.mu must be held.
func (seg *segment) unref() {
	seg.refs--
	if seg.refs == 0 {
		_ = seg.file.Close() // The file is read-only, so a close error loses no data.
	}
}

func (s *segments) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := range s.open {
		s.evict(n)
	}
}

// acquire returns the open segment n, which the caller must release. It opens the file without
// holding s.mu, because an archive may be on a slow disk.
func (s *segments) acquire(n uint32) (*segment, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.open[n] == nil {
		segDir, changes := s.dirs[n], s.changes
		s.mu.Unlock()
		seg, err := openSegment(s.fs, segDir, n)
		s.mu.Lock()
		if s.changes != changes || s.open[n] != nil { // The file may be outdated, or another goroutine opened it first.
			if err == nil {
				seg.unref()
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		for other := range s.open {
			if len(s.open) >= maxOpenSegments {
				s.evict(other)
			}
		}
		s.open[n] = seg
	}
	s.open[n].refs++
	return s.open[n], nil
}

func (s *segments) release(seg *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seg.unref()
}

// openSegment opens segment n in segDir and verifies its header. The result has one reference.
func openSegment(disk vfs.FS, segDir string, n uint32) (*segment, error) {
	at := address{segment: n}
	if segDir == "" {
		return nil, at.damaged("is missing")
	}
	file, err := disk.Open(filepath.Join(segDir, segmentName(n)))
	if err != nil {
		return nil, fmt.Errorf("event log: %w", err)
	}
	seg := &segment{file: file, refs: 1}
	// seg.salt is still 0, which is the salt of the header's own checksum.
	f, err := seg.frame(at, make([]byte, beginSize))
	if err == nil && f.kind == frameBegin {
		seg.salt, seg.before = le.Uint32(f.body), parseTip((*[tipSize]byte)(f.body[4:]))
	}
	if err == nil && (f.kind != frameBegin || seg.before.end.segment != n-1) {
		err = at.damaged("has the header of a different segment")
	}
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return seg, nil
}

// frame reads the frame at the given address into buf, which must have the frame's size.
func (seg *segment) frame(at address, buf []byte) (frame, error) {
	n, err := seg.file.ReadAt(buf, int64(at.offset))
	if err != nil && !errors.Is(err, io.EOF) {
		return frame{}, fmt.Errorf("event log: %w", err)
	}
	return parseFrame(buf[:n], seg.salt, at)
}

// scan calls the function each for every frame from the address at up to the offset end, and stops
// at the first error. A frame's body is valid only during that call. A damaged blob is not an error,
// but a frameDamagedBlob.
func (seg *segment) scan(at address, end uint32, each func(frame) error) error {
	in := bufio.NewReaderSize(seg.readerAt(at), 256<<10)
	var buf []byte
	for at.offset < end {
		size := frameHeader
		header, err := in.Peek(frameHeader)
		if err == nil {
			size = frameSize(header)
		} else if !errors.Is(err, io.EOF) {
			return fmt.Errorf("event log: %w", err)
		}
		buf = slices.Grow(buf[:0], size)
		n, err := io.ReadFull(in, buf[:size])
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return fmt.Errorf("event log: %w", err)
		}
		f, err := parseFrame(buf[:n], seg.salt, at)
		if err != nil {
			// Every group ends with a commit frame, so the last frame of the range cannot be a blob.
			isLast := uint32(n) >= end-at.offset
			if isLast || !isDamagedBlob(buf[:n], seg.salt, at) {
				return err
			}
			f = frame{extent: extent{address: at, size: uint32(n)}, kind: frameDamagedBlob}
		}
		if err := each(f); err != nil {
			return err
		}
		at = at.plus(n)
	}
	return nil
}

func (seg *segment) readerAt(at address) io.Reader {
	return io.NewSectionReader(seg.file, int64(at.offset), math.MaxUint32)
}

// scan calls the function each for every frame between two addresses of the same segment.
func (s *segments) scan(from, end address, each func(frame) error) error {
	seg, err := s.acquire(from.segment)
	if err != nil {
		return err
	}
	defer s.release(seg)
	return seg.scan(from, end.offset, each)
}

// firstGroup returns the address of a segment's first group.
func firstGroup(segment uint32) address { return address{segment: segment, offset: beginSize} }

// tipAfter returns the end of the log as it was when segment n was complete. It reads this from the
// header of segment n+1, so n must not be the last segment. At most one of the two may be retired.
func (s *segments) tipAfter(n uint32) (tip, error) {
	if run, retired := s.retiredRunOf(n + 1); retired && run.first == n+1 {
		return run.before, nil
	}
	seg, err := s.acquire(n + 1)
	if err != nil {
		return tip{}, err
	}
	defer s.release(seg)
	return seg.before, nil
}

// readFrame reads the frame at the given extent and returns the result of decode. decode MUST NOT
// retain the frame's body.
func readFrame[T any](s *segments, at extent, decode func(frame) (T, error)) (none T, err error) {
	seg, err := s.acquire(at.segment)
	if err != nil {
		return none, err
	}
	defer s.release(seg)
	buf := s.buffers.Get().(*[]byte)
	defer s.buffers.Put(buf)
	*buf = slices.Grow((*buf)[:0], int(at.size))
	f, err := seg.frame(at.address, (*buf)[:at.size])
	if err != nil {
		return none, err
	}
	return decode(f)
}
