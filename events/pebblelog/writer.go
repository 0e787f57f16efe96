package pebblelog

import (
	"crypto/rand"
	"errors"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Syncing a file that has grown also writes its size and block allocation, which takes about 50%
// longer. While commits average fewer than smallGroup bytes, a commit that reaches the end of the
// file therefore extends it with zeros for the next commits to overwrite. Large commits do not,
// since that would only double the bytes written.
const (
	smallGroup = 8 << 10
	zerosAhead = 64 << 10
	pageSize   = 4 << 10
)

// A segmentWriter appends groups of writes to the last segment. The committer goroutine owns it.
//
// It writes only to segments that it created itself, so the first write after Open starts a new
// segment. A write torn by a crash is thus never overwritten, and readers ignore it because it lies
// beyond the end that the next segment's header records. A backup can also hard-link every segment
// except the last.
type segmentWriter struct {
	fs       vfs.FS
	segments *segments
	limit    uint32 // size in bytes after which a new segment is started

	tip           tip      // end of the synced data; readers see it once the group is published
	file          vfs.File // nil until the first segment is created
	salt          uint32
	size          uint32 // offset up to which the file is filled with zeros
	avgGroupBytes int    // moving average of the bytes per group
	out           []byte // buffer for the encoded group, kept for reuse
}

// write writes and syncs a group, and records the locations of its frames in g.
//
// A disk may store the pages of one write in any order, so a commit frame alone does not show that
// its group is complete. Recovery verifies every frame of the group, and one sync is therefore
// enough. The tip moves past the group only after that sync.
func (w *segmentWriter) write(g *group, micros int64) error {
	if w.file == nil || w.tip.end.offset >= w.limit || g.roll {
		if err := w.beginSegment(); err != nil {
			return err
		}
	}
	if g.bytes() == 0 {
		return nil
	}
	g.at = w.tip.end
	out := append(w.out[:0], g.frames...)
	last := w.tip.last
	for _, c := range g.spans {
		begin := len(out)
		out = appendFrame(out, frameBlock, func(b []byte) []byte {
			return appendCompressed(le.AppendUint64(b, last+1), g.records[c.begin:c.end])
		})
		g.blocks = append(g.blocks, blockEntry{
			last:   c.last,
			extent: extent{address: g.at.plus(begin), size: uint32(len(out) - begin)},
		})
		last = c.last
	}
	out = appendFrame(out, frameCommit, func(b []byte) []byte {
		return le.AppendUint64(le.AppendUint32(b, g.at.offset), uint64(micros))
	})
	sealFrames(out, w.salt, g.at.offset)
	end := g.at.plus(len(out))
	w.out = out
	if err := w.writeAtTip(out); err != nil {
		return err
	}
	if err := w.file.SyncData(); err != nil {
		return err
	}
	w.tip = tip{end: end, last: last, micros: micros}
	return nil
}

// writeAtTip writes b at the end of the log and, if groups are small, extends the file with zeros.
func (w *segmentWriter) writeAtTip(b []byte) error {
	_, err := w.file.WriteAt(b, int64(w.tip.end.offset))
	w.avgGroupBytes += (len(b) - w.avgGroupBytes) / 16
	end := w.tip.end.plus(len(b)).offset
	if end <= w.size || w.avgGroupBytes >= smallGroup {
		return err
	}
	// Write one page at a time. Linux caches a long write as one large page, and every sync would
	// then process all of it.
	zeros := make([]byte, pageSize)
	for w.size = end; w.size < end+zerosAhead && err == nil; w.size += pageSize - w.size%pageSize {
		_, err = w.file.WriteAt(zeros[w.size%pageSize:], int64(w.size))
	}
	return err
}

// beginSegment creates the next segment. Recovery treats a segment without a valid header as
// corruption, so the file gets its final name only after its first frame is durable.
func (w *segmentWriter) beginSegment() (err error) {
	if err := w.close(); err != nil {
		return err
	}
	n, dir := w.tip.end.segment+1, w.segments.dir
	if err := makeDir(w.fs, dir); err != nil {
		return err
	}
	name := filepath.Join(dir, segmentName(n))
	w.file, err = w.fs.Create(name+tempSuffix, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	var salt [4]byte
	rand.Read(salt[:])
	w.salt = le.Uint32(salt[:])
	if _, err := w.file.WriteAt(beginFrame(w.salt, w.tip), 0); err != nil {
		return err
	}
	if err := w.file.Sync(); err != nil {
		return err
	}
	if err := renameIntoPlace(w.fs, name); err != nil {
		return err
	}
	w.segments.setDir(n, dir)
	w.tip.end = firstGroup(n)
	w.size = beginSize
	return nil
}

func beginFrame(salt uint32, before tip) []byte {
	b := appendFrame(nil, frameBegin, func(b []byte) []byte { return before.append(le.AppendUint32(b, salt)) })
	sealFrames(b, 0, 0)
	return b
}

func (w *segmentWriter) close() error {
	if w.file == nil {
		return nil
	}
	file := w.file
	w.file = nil
	return file.Close()
}

// renameIntoPlace renames name+tempSuffix to name and syncs the parent directory.
func renameIntoPlace(fs vfs.FS, name string) error {
	if err := fs.Rename(name+tempSuffix, name); err != nil {
		return err
	}
	return syncDir(fs, filepath.Dir(name))
}

// makeDir creates a directory and syncs its parent, which must already exist.
func makeDir(fs vfs.FS, dir string) error {
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return syncDir(fs, filepath.Dir(dir))
}

// syncDir makes the names in a directory durable. Syncing a file does not do that for its name.
func syncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
