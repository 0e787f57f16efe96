package transparency

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sort"

	"github.com/shardy-network/orchestrator/events"
)

// The sizes file lists the size of every checkpoint that the tree has published, in ascending order. The checkpoints
// file is pruned, but an auditor may have saved any checkpoint, and a gap must end a subtree where it ends. An entry is
// a big-endian number, and is durable before its checkpoint is published.
const sizeBytes = 8

// A sizeList reads a sizes file without holding it in memory.
type sizeList struct {
	dir   storage
	count int64 // the number of valid entries
	last  int64 // the last of them, or 0
	err   error // the first error of at
}

// openSizes finds the valid part of a sizes file. A missing file counts as empty.
func openSizes(dir storage) (sizeList, error) {
	l := sizeList{dir: dir}
	_, length, err := dir.readAt(sizesFile, 0, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return l, nil
	}
	if err != nil {
		return l, err
	}
	// After a crash, the file may end in zeros. They may begin within an entry, which then appears too small.
	l.count = int64(sort.Search(int(length/sizeBytes), func(i int) bool { return l.at(int64(i)) == 0 }))
	if l.count > 1 && l.at(l.count-1) <= l.at(l.count-2) {
		l.count--
	}
	if l.count > 0 {
		l.last = int64(l.at(l.count - 1))
	}
	return l, l.err
}

// at returns an entry. After a failure it returns 0, and sets l.err.
func (l *sizeList) at(i int64) uint64 {
	if entries := l.slice(i, i+1); len(entries) == 1 {
		return entries[0]
	}
	return 0
}

// slice returns the entries from one index up to another. After a failure it returns nil, and sets l.err.
func (l *sizeList) slice(from, to int64) []uint64 {
	if l.err != nil || from >= to {
		return nil
	}
	b, _, err := l.dir.readAt(sizesFile, from*sizeBytes, (to-from)*sizeBytes)
	if err != nil {
		l.err = fmt.Errorf("read the sizes of the checkpoints: %w", err)
		return nil
	}
	entries := make([]uint64, to-from)
	for i := range entries {
		entries[i] = binary.BigEndian.Uint64(b[i*sizeBytes:])
	}
	return entries
}

// MaxSignedSizes is the number of sizes that [Tree.SignedSizes] returns at most.
const MaxSignedSizes = 1 << 17

// between returns the entries from first to last, but only the first MaxSignedSizes of them.
func (l *sizeList) between(first, last uint64) ([]uint64, error) {
	from := sort.Search(int(l.count), func(i int) bool { return l.at(int64(i)) >= first })
	to := sort.Search(int(l.count), func(i int) bool { return l.at(int64(i)) > last })
	entries := l.slice(int64(from), int64(min(to, from+MaxSignedSizes)))
	return entries, l.err
}

// recordSizes appends the sizes of the stored checkpoints that the sizes file lacks. The caller must hold t.mu.
func (t *Tree) recordSizes() (err error) {
	if t.sizes.dir != t.dir {
		sizes, err := openSizes(t.dir)
		if err != nil {
			return err
		}
		t.sizes = sizes
	}
	var b []byte
	from := sort.Search(len(t.kept), func(i int) bool { return t.kept[i].Checkpoint.Size > t.sizes.last })
	for _, k := range t.kept[from:] {
		b = binary.BigEndian.AppendUint64(b, uint64(k.Checkpoint.Size))
	}
	switch {
	case len(b) == 0:
		return nil
	case t.sizes.count == 0:
		err = t.dir.replace(sizesFile, b)
	default:
		err = t.dir.extend(sizesFile, t.sizes.count*sizeBytes, b)
	}
	if err != nil {
		return fmt.Errorf("write the sizes of the checkpoints: %w", err)
	}
	t.sizes.count += int64(len(b) / sizeBytes)
	t.sizes.last = t.signedSize()
	return nil
}

// PublishedSize returns the size of the latest published checkpoint, or 0.
func (t *Tree) PublishedSize() uint64 {
	if h := t.head.Load(); h != nil {
		return uint64(h.edge.size)
	}
	return 0
}

// SignedSizes returns, in ascending order, the first [MaxSignedSizes] sizes from first to last at which a checkpoint was
// published. Up to [Tree.PublishedSize], the result is final. It includes those from before a restore, if the directory
// has their trees or [RestoreSizes] has written them.
func (t *Tree) SignedSizes(_ context.Context, first, last uint64) ([]uint64, error) {
	if t.key == nil {
		return nil, ErrReadOnly
	}
	t.mu.Lock()
	err := events.ErrClosed
	if !t.closed {
		err = t.recordSizes()
	}
	sizes := t.sizes
	t.mu.Unlock()
	if err != nil {
		return nil, fmt.Errorf("tree: %w", err)
	}
	all, err := sizes.between(first, last)
	if err != nil || first > uint64(t.restoredSize) {
		return all, err
	}
	trees, err := treesIn(t.root)
	if err != nil {
		return nil, err
	}
	for _, dir := range trees {
		sizes, err := openSizes(dir)
		if err != nil {
			return nil, err
		}
		earlier, err := sizes.between(first, min(last, uint64(t.restoredSize)))
		if err != nil {
			return nil, err
		}
		all = append(all, earlier...)
	}
	return MergeSizes(all), nil
}

// MergeSizes sorts the concatenated results of [Tree.SignedSizes] for one range, and returns them as one such result.
func MergeSizes(sizes []uint64) []uint64 {
	slices.Sort(sizes)
	sizes = slices.Compact(sizes)
	return sizes[:min(len(sizes), MaxSignedSizes)]
}

// RestoreSizes writes the sizes of a restored log's earlier checkpoints to the directory in which its tree will be
// opened. They must be positive and ascending.
func RestoreSizes(dir string, sizes []uint64) error {
	disk, err := openDisk(dir, true)
	if err != nil {
		return err
	}
	b := make([]byte, 0, len(sizes)*sizeBytes)
	for _, size := range sizes {
		b = binary.BigEndian.AppendUint64(b, size)
	}
	return errors.Join(disk.replace(sizesFile, b), disk.close())
}
