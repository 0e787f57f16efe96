package backup

import (
	"context"
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/shardy-network/orchestrator/actors/checkpoint"
	"github.com/shardy-network/orchestrator/cmd/internal/storage"
	"github.com/shardy-network/orchestrator/projections/transparency"
)

// This file keeps the sizes of the signed checkpoints. A drop keeps the Merkle root only at those sizes, so a restored
// orchestrator needs them to keep the checkpoints that auditors have saved comparable.

// maxSizeListBytes keeps a manifest well below maxDocumentBytes. The next backup takes the remaining sizes.
const maxSizeListBytes = 16 << 20

// A sizeList has ascending, positive sizes. Each is a varint of its distance from the one before, or from 0.
type sizeList []byte

// all yields the sizes. It yields 0 and stops if the list is malformed.
func (l sizeList) all(yield func(uint64) bool) {
	for size := uint64(0); len(l) > 0; {
		distance, n := binary.Uvarint(l)
		if distance == 0 || distance > transparency.MaxSize-size {
			yield(0)
			return
		}
		size += distance
		l = l[n:]
		if !yield(size) {
			return
		}
	}
}

// endsBy reports whether the list is well-formed, and has no size above a limit.
func (l sizeList) endsBy(limit int64) bool {
	for size := range l.all {
		if size == 0 || size > uint64(limit) {
			return false
		}
	}
	return true
}

// lastSigned returns the largest size that the catalogue has, or 0.
func (c catalogue) lastSigned() (last uint64) {
	for _, m := range slices.Backward(c.manifests) {
		if m.Complete != nil && len(m.Complete.Signed) > 0 {
			for size := range m.Complete.Signed.all {
				last = size
			}
			break
		}
	}
	return last
}

// fetchSizes returns the sizes above a given one that the copied events reach.
func (r *run) fetchSizes(ctx context.Context, after uint64) (list sizeList, _ error) {
	for previous := uint64(0); len(list) < maxSizeListBytes; {
		req := r.next.Series.recordsAfter(r.next.Last) // An earlier release sends these records instead, and no sizes.
		req.SignedAfter = new(after)
		page, err := r.Source.ReadBackupRecords(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, size := range page.Signed {
			if size <= after {
				return nil, fmt.Errorf("%w: the sizes of the checkpoints are not ascending", errResponse)
			}
			if size > uint64(r.next.Tree.Size) {
				return list, nil
			}
			list = binary.AppendUvarint(list, size-previous)
			previous = size
			after = size
		}
		if len(page.Signed) == 0 {
			break
		}
	}
	return list, nil
}

// restoreSizes gives the restored orchestrator's tree the sizes of the backup and of all earlier ones.
func (r *restorer) restoreSizes() error {
	var sizes []uint64
	for _, m := range r.catalogue.manifests[:r.backup.Number] {
		if m.Complete == nil {
			continue
		}
		sizes = slices.AppendSeq(sizes, m.Complete.Signed.all)
		// The list can lack this one, because another member of a cluster had not signed as far.
		if head, err := checkpoint.Read([]byte(m.Complete.Checkpoint)); err == nil && head.Size > 0 {
			sizes = append(sizes, uint64(head.Size))
		}
	}
	if len(sizes) == 0 {
		return nil
	}
	slices.Sort(sizes)
	return transparency.RestoreSizes(filepath.Join(r.Copy.Dir, storage.TreeDir), slices.Compact(sizes))
}
