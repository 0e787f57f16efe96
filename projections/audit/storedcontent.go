package audit

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/projections"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const (
	// maxLostBlobs is the number of damaged or missing blobs that a report lists in addition to Options.MaxFound.
	maxLostBlobs = 100_000
	// maxIntactBlobs is the number of verified blobs that an audit remembers, so as not to read them again.
	maxIntactBlobs = 1 << 18
)

// checkedBlobs holds what the verifiers of one pass have learnt about the content. It is safe for concurrent use.
type checkedBlobs struct {
	mu     sync.Mutex
	intact map[[32]byte]uint64     // the sizes
	lost   map[[32]byte]Divergence // at the earliest reference to each
}

func newCheckedBlobs() *checkedBlobs {
	return &checkedBlobs{intact: map[[32]byte]uint64{}, lost: map[[32]byte]Divergence{}}
}

// size returns the size of a blob after comparing it with its hash.
func (c *checkedBlobs) size(ctx context.Context, from Blobs, sum [32]byte) (uint64, error) {
	c.mu.Lock()
	size, known := c.intact[sum]
	c.mu.Unlock()
	if known {
		return size, nil
	}
	content, _, err := openBlob(ctx, from, sum)
	if err != nil {
		return 0, err
	}
	defer content.Close()
	h := sha256.New()
	n, err := io.Copy(h, content)
	if err != nil {
		return 0, err
	}
	if [32]byte(h.Sum(nil)) != sum {
		return 0, events.ErrCorruptBlob
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.intact) == maxIntactBlobs {
		clear(c.intact)
	}
	c.intact[sum] = uint64(n)
	return uint64(n), nil
}

// streamedBlobs is an optional extension of Blobs for content that may be too large to be in memory. The errors of Open
// and of its reader are those of Get.
type streamedBlobs interface {
	Open(ctx context.Context, sum [32]byte) (content io.ReadCloser, size int64, err error)
}

func openBlob(ctx context.Context, from Blobs, sum [32]byte) (io.ReadCloser, int64, error) {
	if store, ok := from.(streamedBlobs); ok {
		return store.Open(ctx, sum)
	}
	data, err := from.Get(ctx, sum)
	return io.NopCloser(bytes.NewReader(data)), int64(len(data)), err
}

// readContent calls use with a blob and its size, and reports whether it is stored and intact. verifyUsedContent reports
// those that are lost.
func (x *evidenceVerifier) readContent(
	ctx context.Context, ref *eventv1.BlobRef, use func(io.Reader, uint64) error,
) (stored bool, _ error) {
	var sum [32]byte
	switch {
	case !copyHash(&sum, ref.GetSha256()) || sum == emptySum:
		return true, use(new(bytes.Reader), 0)
	case x.blobs == nil || x.erased[sum] != nil:
		return false, nil
	}
	content, size, err := openBlob(ctx, x.blobs, sum)
	if err == nil {
		defer content.Close()
		err = use(content, uint64(size))
	}
	if err == nil {
		_, err = io.Copy(io.Discard, content) // Damage may show only at the end.
	}
	if err != nil && !errors.Is(err, events.ErrNotFound) && !errors.Is(err, events.ErrCorruptBlob) {
		return false, fmt.Errorf("read content %x: %w", sum, err)
	}
	return err == nil, nil
}

// addLost records a reference to a damaged or missing blob. It reports false if the list is full.
func (c *checkedBlobs) addLost(r *events.Record, sum [32]byte, detail string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, known := c.lost[sum]
	if !known && len(c.lost) == maxLostBlobs {
		return false
	}
	if !known || r.Pos < first.Position {
		c.lost[sum] = Divergence{Stream: r.Stream, Revision: r.Rev, Position: r.Pos, Kind: Blob, Detail: detail}
	}
	return true
}

// findings returns one divergence for each lost blob. The pass must have ended.
func (c *checkedBlobs) findings() findings {
	return findings{count: uint64(len(c.lost)), lost: slices.Collect(maps.Values(c.lost))}
}

// verifyBlob checks that the input, the shared data or the output of a job exists, and matches its hash and size.
func (x *evidenceVerifier) verifyBlob(ctx context.Context, r *events.Record, what string, ref *eventv1.BlobRef) error {
	var sum [32]byte
	if x.blobs == nil || !copyHash(&sum, ref.GetSha256()) {
		return nil
	}
	if x.erased[sum] != nil {
		x.sum.Deleted++
		return nil
	}
	size, err := x.checked.size(ctx, x.blobs, sum)
	if errors.Is(err, events.ErrNotFound) && x.allowMissingBlobs {
		return nil
	}
	x.sum.Blobs++
	if err == nil && size != ref.GetSize() {
		x.found.add(r, Blob, "%s %x does not match its hash or size", what, sum)
	}
	return x.reportLost(r, what, sum, err)
}

// verifyUsedContent checks all content that a fact begins to use. This also covers modules, manifests, outvoted
// outputs, and chunks that have no job.
func (x *evidenceVerifier) verifyUsedContent(ctx context.Context, r *events.Record, f events.Fact) error {
	if x.blobs == nil || x.allowMissingBlobs { // The content of a bundle is verified when it is read.
		return nil
	}
	used, err := projections.UsedContent(ctx, unlimited{x.blobs}, r.Stream, f)
	if err != nil {
		return err
	}
	_, upload := f.(*eventv1.ContentClaimed)
	submitted, _ := f.(*eventv1.JobSubmitted)
	module := submitted.GetSpec().GetModule() // It is checked at its admission.
	for _, ref := range used {
		sum := [32]byte(ref.Sha256)
		if x.erased[sum] != nil || sum == emptySum || bytes.Equal(ref.Sha256, module) {
			continue
		}
		_, err := x.checked.size(ctx, x.blobs, sum)
		if err == nil || upload && errors.Is(err, events.ErrNotFound) { // A sweep may remove an unused upload.
			continue
		}
		if err := x.reportLost(r, contentRole(r.Stream, f, ref), sum, err); err != nil {
			return err
		}
	}
	return nil
}

// contentRole names the purpose for which a fact uses a blob.
func contentRole(stream string, f events.Fact, ref *eventv1.BlobRef) string {
	switch f.(type) {
	case *eventv1.ModuleAdmitted:
		return "module"
	case *eventv1.ContentClaimed:
		return "upload"
	case *eventv1.ResultReturned, *eventv1.RefereeDecided, *eventv1.JobsSettled:
		return "output"
	case *eventv1.StageStarted, *eventv1.ChunksAdded:
		if _, manifest := deletion.Uses(stream, f); manifest == ref {
			return "manifest"
		}
		return "input"
	}
	return "content"
}

// reportLost adds a divergence if err means that a blob is damaged or missing, and returns any other error.
func (x *evidenceVerifier) reportLost(r *events.Record, what string, sum [32]byte, err error) error {
	var detail string
	switch {
	case err == nil:
		return nil
	case errors.Is(err, events.ErrCorruptBlob):
		detail = fmt.Sprintf("%s %x does not match its hash or size", what, sum)
	case errors.Is(err, events.ErrNotFound):
		detail = fmt.Sprintf("%s %x is missing", what, sum)
	default:
		return fmt.Errorf("read %s %x: %w", what, sum, err)
	}
	if x.allowMissingBlobs || !x.checked.addLost(r, sum, detail) { // Only an audit of a log has the list.
		x.found.add(r, Blob, "%s", detail)
	}
	return nil
}
