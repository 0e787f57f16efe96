// Package manifest encodes the blobs that list the chunks of a pipeline's stage.
//
// A manifest's hash identifies a part of an input, and clients compare it with one that they compute.
// The encoding of given chunks must therefore never change.
package manifest

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// MaxOrigin is the maximum size of a chunk's origin, in bytes.
const MaxOrigin = 512

// Encode returns the manifest of the chunks. origins is nil or has an entry for each chunk. It is
// omitted if all its entries are empty.
func Encode(chunks []*eventv1.BlobRef, origins []string) ([]byte, error) {
	m := &eventv1.ChunkManifest{Chunks: chunks}
	if slices.ContainsFunc(origins, func(origin string) bool { return origin != "" }) {
		m.Origins = origins
	}
	data, err := proto.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("encode manifest: %w", err)
	}
	return data, nil
}

// Identify returns a part that identifies the content of the chunks, wherever they came from. It
// refers to their manifest without origins, which need not be stored.
func Identify(chunks []*eventv1.BlobRef) (*eventv1.ChunkPart, error) {
	data, err := Encode(chunks, nil)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(data)
	return &eventv1.ChunkPart{Manifest: &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}, Chunks: uint32(len(chunks))}, nil
}
