// Package blocks divides large content into blocks, which are the unit of its transfers.
//
// Content is always named by the SHA-256 of all its bytes, and the blob store keeps it whole. Events, deletions, backups
// and provenance files therefore treat large content like any other.
//
// A block travels in its coded form. That is the block itself if it has the block's length, and otherwise a shorter
// Zstandard frame. A receiver knows the length in advance, and never decodes more than that.
//
// This package is not offered to other programs, and may change in any release.
package blocks

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"
)

const (
	// Size is the length of every block but the last.
	Size = 1 << 20
	// Threshold is the size above which content is sent in blocks, if both sides support that.
	Threshold = 16 << 20
	// MaxWhole is the largest input or output of a worker that does not support blocks.
	MaxWhole = 64 << 20
	// MaxShared is the largest total size of a job's shared data.
	MaxShared = 3 << 30
	// MaxSmallShared limits the shared data for the workers and members that do not support blocks.
	MaxSmallShared = 1 << 30
	// MaxSmallSharedBlobs limits the number of its blobs for such members.
	MaxSmallSharedBlobs = 64
	// MaxBytes is the size of the largest content. It is the address space of a module.
	MaxBytes = 4 << 30
	// Rules is the first rules version whose members of a cluster all support blocks.
	Rules = 8

	// minSaving is the inverse of the part of a block that compression must save, for the time that decoding takes.
	minSaving = 16
	// maxExpansion limits the bytes that a worker can make the orchestrator store for each byte that it sends.
	maxExpansion = 16
)

var (
	// ErrInvalid means that a coded block cannot be decoded, or is not the expected one.
	ErrInvalid = errors.New("invalid block")
	// ErrIncomplete means that an upload lacks blocks.
	ErrIncomplete = errors.New("blocks of the upload are missing")
	// ErrMismatch means that content does not have the size and the SHA-256 under which it was to be stored.
	ErrMismatch = errors.New("the content does not have the announced size and SHA-256")
)

// Count returns the number of blocks in content of the given size, which must not exceed MaxBytes.
func Count(size uint64) int { return int((size + Size - 1) / Size) }

// Len returns the length of a block in content of the given size, or 0 if there is no such block.
func Len(size uint64, index uint32) int { return int(min(size-min(uint64(index)*Size, size), Size)) }

// At returns a block of some content, or nothing if there is no such block.
func At(content []byte, index uint32) []byte {
	size := uint64(len(content))
	return content[min(uint64(index)*Size, size):][:Len(size, index)]
}

// Hashes is the concatenated SHA-256 of each block of some content.
type Hashes []byte

// HashesOf returns the hashes of the blocks of some content.
func HashesOf(content []byte) Hashes {
	list := make(Hashes, 0, sha256.Size*Count(uint64(len(content))))
	for i := range uint32(Count(uint64(len(content)))) {
		sum := sha256.Sum256(At(content, i))
		list = append(list, sum[:]...)
	}
	return list
}

// Covers reports whether there is exactly one hash for each block in content of the given size.
func (h Hashes) Covers(size uint64) bool {
	return size <= MaxBytes && len(h) == sha256.Size*Count(size)
}

// Check returns ErrInvalid unless coded is the block with the given index, and is long enough; see Pad. h must cover size.
func (h Hashes) Check(size uint64, index uint32, coded []byte) error {
	if least := Len(size, index) / maxExpansion; len(coded) < least {
		return fmt.Errorf("%w: it has %d bytes, and must be padded to %d", ErrInvalid, len(coded), least)
	}
	buf := <-scratch()
	defer func() { scratch() <- buf }()
	if *buf == nil {
		*buf = make([]byte, Size)
	}
	block, err := Decode((*buf)[:Len(size, index)], coded)
	if err != nil {
		return err
	}
	if sum := sha256.Sum256(block); !bytes.Equal(sum[:], h[sha256.Size*index:][:sha256.Size]) {
		return fmt.Errorf("%w: it does not have the listed SHA-256", ErrInvalid)
	}
	return nil
}

// parallelism limits the blocks that a process codes at once, and thus the memory for that.
func parallelism() int { return min(runtime.GOMAXPROCS(0), 8) }

// scratch holds the buffers for Check, which are allocated when they are first used.
var scratch = sync.OnceValue(func() chan *[]byte {
	buffers := make(chan *[]byte, parallelism())
	for range cap(buffers) {
		buffers <- new([]byte)
	}
	return buffers
})

// The constructors fail only for invalid options.
var (
	encoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(Size),
			zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(parallelism()))
		return e
	})
	decoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderMaxWindow(8*Size),
			zstd.WithDecoderConcurrency(parallelism()))
		return d
	})
)

// Encode returns the coded form of a block. That is either block itself, or is appended to buf[:0].
func Encode(buf, block []byte) []byte {
	coded := encoder().EncodeAll(block, buf[:0])
	if len(coded) >= len(block)-len(block)/minSaving {
		return block
	}
	return coded
}

// Pad appends a skippable frame to the coded form of a block of n bytes, if it is too short for [Hashes.Check].
func Pad(coded []byte, n int) []byte {
	const skippableMagic = 0x184d2a50
	lacking := n/maxExpansion - len(coded)
	if lacking <= 0 {
		return coded
	}
	coded = binary.LittleEndian.AppendUint32(coded, skippableMagic)
	coded = binary.LittleEndian.AppendUint32(coded, uint32(lacking))
	return append(coded, make([]byte, lacking)...)
}

// Decode returns the block of a coded form. buf must have the block's length. The result is either coded itself or buf.
func Decode(buf, coded []byte) ([]byte, error) {
	switch {
	case len(buf) == 0 || len(coded) > len(buf):
		return nil, fmt.Errorf("%w: it has %d bytes, but the content leaves space for %d", ErrInvalid, len(coded), len(buf))
	case len(coded) == len(buf):
		return coded, nil
	}
	block, err := decoder().DecodeAll(coded, buf[:0:len(buf)])
	if err != nil {
		return nil, fmt.Errorf("%w: it is shorter than %d bytes, and cannot be decompressed: %w", ErrInvalid, len(buf), err)
	}
	if len(block) != len(buf) {
		return nil, fmt.Errorf("%w: it has %d bytes after decompression, want %d", ErrInvalid, len(block), len(buf))
	}
	return block, nil
}
