package receipts

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/gateway/written"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// ErrTorn reports a file that ends in the middle of a receipt or contains other data. The receipts
// before that point are still read.
var ErrTorn = errors.New("receipts: file is truncated or corrupt")

// Read calls do for every receipt stored in a directory, oldest first for each orchestrator, until
// do returns false. A missing directory counts as empty. dir may also be a single file saved by a
// browser worker, which can hold receipts of any orchestrator. Read returns the number of torn
// files; their receipts up to the damage are still delivered.
func Read(dir string, do func(*workerv1.KeptReceipt) bool) (torn int, err error) {
	if info, err := os.Stat(dir); err == nil && info.Mode().IsRegular() {
		bad, err := readSegment(dir, "", do)
		if bad {
			torn++
		}
		return torn, err
	}
	keys, err := orchestratorDirs(dir)
	if err != nil {
		return 0, err
	}
	for _, key := range keys {
		names, err := listSegments(filepath.Join(dir, key))
		if err != nil {
			return torn, err
		}
		for _, name := range names {
			more := true
			bad, err := readSegment(filepath.Join(dir, key, name), key, func(k *workerv1.KeptReceipt) bool {
				more = do(k)
				return more
			})
			if bad {
				torn++
			}
			if err != nil || !more {
				return torn, err
			}
		}
	}
	return torn, nil
}

// maxFileBytes is the size above which a file cannot be a segment.
const maxFileBytes = 1 << 30

// readSegment calls do for the receipts in one file. It skips receipts that are not from the
// orchestrator with the given hexadecimal key, unless key is empty. It reports whether the file is
// truncated or corrupt.
func readSegment(path, key string, do func(*workerv1.KeptReceipt) bool) (torn bool, err error) {
	data, err := written.File(path, maxFileBytes)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil // the segment was pruned in the meantime
	case errors.Is(err, written.ErrTooLarge):
		return true, nil
	case err != nil:
		return false, err
	}
	orchestrator, err := hex.DecodeString(key)
	if err != nil {
		return false, err
	}
	_, err = entries(data, func(k *workerv1.KeptReceipt) bool {
		// Skip receipts that were moved into another orchestrator's directory.
		return key != "" && !bytes.Equal(k.Orchestrator, orchestrator) || do(k)
	})
	return errors.Is(err, ErrTorn), nil
}

// entries calls do for each entry in data, and returns the offset at which the last complete entry
// ends.
func entries(data []byte, do func(*workerv1.KeptReceipt) bool) (end int, err error) {
	for end < len(data) {
		rest := data[end:]
		// A power failure can leave zeros. Earlier releases took them for empty entries, and appended after them.
		for len(rest) >= headerSize && [headerSize]byte(rest) == [headerSize]byte{} {
			rest = rest[headerSize:]
		}
		if len(rest) < headerSize {
			return end, fmt.Errorf("%w: at %d", ErrTorn, end)
		}
		size := binary.BigEndian.Uint32(rest)
		if size == 0 || size > MaxEntry || int(size) > len(rest)-headerSize {
			return end, fmt.Errorf("%w: at %d", ErrTorn, end)
		}
		body := rest[headerSize : headerSize+int(size)]
		k := new(workerv1.KeptReceipt)
		if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(rest[4:]) || proto.Unmarshal(body, k) != nil {
			return end, fmt.Errorf("%w: at %d", ErrTorn, end)
		}
		end = len(data) - len(rest) + headerSize + int(size)
		if !do(k) {
			return end, nil
		}
	}
	return end, nil
}
