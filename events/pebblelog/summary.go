package pebblelog

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// summaryDir holds what EraseStaged has learnt about the log's files. All of it can be derived again,
// so it is neither synced nor backed up, and earlier releases ignore it.
const summaryDir = "summaries"

// A summary lists the blobs that have a copy in a complete segment. The index cannot do that, because
// it knows only the newest copy of a blob, and none of a removed one.
//
// Its file consists of the segment's stamp, one byte for torn, the prefixes, and a CRC-32C.
type summary struct {
	torn     bool     // whether it has an unacknowledged write or a damaged blob, which may hold any content
	prefixes []uint64 // the first 8 bytes of each hash
}

func (s summary) encode(stamp []byte) []byte {
	b := append(slices.Clone(stamp), 0)
	if s.torn {
		b[len(stamp)] = 1
	}
	for _, p := range s.prefixes {
		b = le.AppendUint64(b, p)
	}
	return le.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// parseSummary reports false if b is damaged or has another stamp.
func parseSummary(b, stamp []byte) (s summary, ok bool) {
	end := len(b) - 4
	if end <= len(stamp) || le.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli) {
		return s, false
	}
	rest, ok := bytes.CutPrefix(b[:end], stamp)
	if !ok || len(rest)%8 != 1 || rest[0] > 1 {
		return s, false
	}
	s.torn = rest[0] == 1
	for p := range slices.Chunk(rest[1:], 8) {
		s.prefixes = append(s.prefixes, le.Uint64(p))
	}
	return s, true
}

// stamp identifies the present version of a segment's file. A summary thus becomes invalid if an
// operator puts back a copy of the segment from before an erasure.
func (s *segments) stamp(n uint32) ([]byte, error) {
	info, err := s.fs.Stat(s.path(n))
	if err != nil {
		return nil, err
	}
	seg, err := s.acquire(n)
	if err != nil {
		return nil, err
	}
	defer s.release(seg)
	stamp := le.AppendUint32(nil, seg.salt)
	stamp = le.AppendUint64(stamp, uint64(info.Size()))
	stamp = le.AppendUint64(stamp, uint64(info.ModTime().UnixNano()))
	return stamp, nil
}

// A summaryCache stores the summaries of segments in files, so that an erasure reads only the
// segments that may hold its blobs. A summary must describe the file whose stamp it has, so the
// caller must keep segments from being replaced, by holding maintainer.mu.
type summaryCache struct {
	dir      string
	life     *lifecycle
	segments *segments
	log      *slog.Logger
}

func (c *summaryCache) path(n uint32) string {
	return filepath.Join(c.dir, fmt.Sprintf("%010d.sum", n))
}

// of returns the summary of a complete segment. It reads the segment only if no valid summary
// is stored.
func (c *summaryCache) of(ctx context.Context, n uint32) (summary, error) {
	stamp, err := c.segments.stamp(n)
	if err != nil {
		return summary{}, err
	}
	if file, err := c.segments.fs.Open(c.path(n)); err == nil {
		b, err := io.ReadAll(file)
		if s, ok := parseSummary(b, stamp); errors.Join(err, file.Close()) == nil && ok {
			return s, nil
		}
	}
	after, err := c.segments.tipAfter(n)
	if err != nil {
		return summary{}, err
	}
	var s summary
	err = c.segments.scan(firstGroup(n), after.end, func(f frame) error {
		if f.kind == frameBlob {
			s.add(f.blobSum())
		}
		s.torn = s.torn || f.kind == frameDamagedBlob
		return c.life.stopError(ctx)
	})
	if err == nil && !s.torn {
		s.torn, err = c.segments.isTorn(after.end)
	}
	if err == nil {
		c.save(n, s)
	}
	return s, err
}

func (s *summary) add(sum [32]byte) { s.prefixes = append(s.prefixes, prefixOf(sum)) }

// save stores a summary. A failure costs only another scan of the segment.
func (c *summaryCache) save(n uint32, s summary) {
	stamp, err := c.segments.stamp(n)
	if err == nil {
		err = c.writeFile(c.path(n), s.encode(stamp))
	}
	if err != nil {
		c.log.Warn("saving the summary of a segment failed", "error", err)
	}
}

func (c *summaryCache) writeFile(name string, data []byte) error {
	if err := c.segments.fs.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	file, err := c.segments.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	return errors.Join(err, file.Close())
}

// isTorn reports whether anything but zeros follows the end of a segment that is no longer written.
func (s *segments) isTorn(end address) (bool, error) {
	seg, err := s.acquire(end.segment)
	if err != nil {
		return false, err
	}
	defer s.release(seg)
	rest, err := io.ReadAll(seg.readerAt(end))
	return len(bytes.TrimLeft(rest, "\x00")) > 0, err
}
