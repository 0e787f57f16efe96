package transparency

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sort"
)

// The sizes file lists the size of every checkpoint that the tree has published, in ascending order. The checkpoints
// file is pruned, but an auditor may have saved any checkpoint, and a gap must end a subtree where it ends. An entry is
// a big-endian number, and is durable before its checkpoint is published.
//
// The cluster's sizes file has the same format. It lists what all members have published, because a member may be absent
// when the leaves that it has signed are dropped.
const sizeBytes = 8

// A sizeList reads a sizes file without holding it in memory.
type sizeList struct {
	dir   storage
	name  string
	count int64 // the number of valid entries
	last  int64 // the last of them, or 0
	err   error // the first error of at
}

// openSizes finds the valid part of a sizes file. A missing file counts as empty.
func openSizes(dir storage, name string) (sizeList, error) {
	l := sizeList{dir: dir, name: name}
	_, length, err := dir.readAt(name, 0, 0)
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
	b, _, err := l.dir.readAt(l.name, from*sizeBytes, (to-from)*sizeBytes)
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
	from := l.search(first)
	to := l.search(min(last, MaxSize) + 1)
	entries := l.slice(from, min(to, from+MaxSignedSizes))
	return entries, l.err
}

// search returns the index of the first entry that is at least size.
func (l *sizeList) search(size uint64) int64 {
	return int64(sort.Search(int(l.count), func(i int) bool { return l.at(int64(i)) >= size }))
}

// add inserts positive, ascending sizes. It rewrites the file from the first new one on, so a crash can lose the
// entries that are larger than that.
func (l *sizeList) add(sizes []uint64) error {
	if len(sizes) == 0 {
		return nil
	}
	from := l.search(sizes[0])
	tail := l.slice(from, l.count)
	merged := slices.Compact(slices.Sorted(slices.Values(slices.Concat(tail, sizes))))
	if l.err != nil || len(merged) == len(tail) {
		return l.err
	}
	same := 0
	for same < len(tail) && tail[same] == merged[same] {
		same++
	}
	var b []byte
	for _, size := range merged[same:] {
		b = binary.BigEndian.AppendUint64(b, size)
	}
	var err error
	if l.count == 0 {
		err = l.dir.replace(l.name, b)
	} else {
		err = l.dir.extend(l.name, (from+int64(same))*sizeBytes, b)
	}
	if err != nil {
		return fmt.Errorf("write the sizes of the checkpoints: %w", err)
	}
	l.count = from + int64(len(merged))
	l.last = int64(merged[len(merged)-1])
	return nil
}

// recordSizes appends the sizes of the stored checkpoints that the sizes file lacks. The caller must hold t.mu.
func (t *Tree) recordSizes() error {
	if t.sizes.dir != t.dir || t.sizes.err != nil {
		sizes, err := openSizes(t.dir, sizesFile)
		if err != nil {
			return err
		}
		t.sizes = sizes
	}
	var missing []uint64
	from := sort.Search(len(t.kept), func(i int) bool { return t.kept[i].Checkpoint.Size > t.sizes.last })
	for _, k := range t.kept[from:] {
		missing = append(missing, uint64(k.Checkpoint.Size))
	}
	return t.sizes.add(missing)
}

// AddClusterSizes records ascending sizes at which the members of a cluster have published checkpoints, so that
// [Tree.SignedSizes] includes them. It returns the largest size that any call has recorded, or 0.
func (t *Tree) AddClusterSizes(sizes []uint64) (largest uint64, _ error) {
	if len(sizes) > 0 && (sizes[0] == 0 || !slices.IsSorted(sizes) || sizes[len(sizes)-1] > MaxSize) {
		return 0, errors.New("tree: the sizes of checkpoints must be positive and ascending")
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.writable(); err != nil {
		return 0, err
	}
	list, err := openSizes(t.dir, clusterSizesFile)
	if err == nil {
		err = list.add(sizes)
	}
	return uint64(list.last), err
}

// PublishedSize returns the size of the latest published checkpoint, or 0.
func (t *Tree) PublishedSize() uint64 {
	if h := t.head.Load(); h != nil {
		return uint64(h.edge.size)
	}
	return 0
}

// SignedSizes returns, in ascending order, the first [MaxSignedSizes] sizes from first to last at which a checkpoint was
// published. Up to [Tree.PublishedSize], it has all of this tree's own. It includes those of [Tree.AddClusterSizes], and
// those from before a restore, if the directory has their trees or [RestoreSizes] has written them.
func (t *Tree) SignedSizes(_ context.Context, first, last uint64) ([]uint64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.writable(); err != nil {
		return nil, err
	}
	if err := t.recordSizes(); err != nil {
		return nil, fmt.Errorf("tree: %w", err)
	}
	all, err := appendSizes(nil, t.dir, first, last)
	if err != nil || first > uint64(t.restoredSize) {
		return all, err
	}
	trees, err := treesIn(t.root)
	for _, dir := range trees {
		if err == nil {
			all, err = appendSizes(all, dir, first, min(last, uint64(t.restoredSize)))
		}
	}
	return all, err
}

// appendSizes merges the sizes from first to last that the directory of one tree has with a result of SignedSizes.
func appendSizes(all []uint64, dir storage, first, last uint64) ([]uint64, error) {
	for _, name := range []string{sizesFile, clusterSizesFile} {
		list, err := openSizes(dir, name)
		if err != nil {
			return nil, err
		}
		sizes, err := list.between(first, last)
		if err != nil {
			return nil, err
		}
		all = append(all, sizes...)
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
	list := sizeList{dir: disk, name: sizesFile}
	return errors.Join(list.add(sizes), disk.close())
}
