package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/shardy-network/orchestrator/cmd/internal/storage/logcopy"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// This file copies the blobs that are too large to be in memory. Each has a group of its own, whose packs have one
// piece each and are replaced together.

// A largeBlob names the content of such a group.
type largeBlob struct {
	SHA256 []byte `json:"sha256"`
	Size   uint64 `json:"size"`
}

func (l *largeBlob) ref() blobs.Ref { return blobs.Ref{Sum: [32]byte(l.SHA256), Size: l.Size} }

func (g group) isLarge() bool { return g.Large != nil }

func (g group) hasInvalidBlob() bool {
	return g.isLarge() && (len(g.Large.SHA256) != sha256.Size || len(g.Packs) == 0)
}

// largeIndex returns the uncompressed index of a large blob's group.
func largeIndex(g group) []byte { return listOf(slices.Repeat([][]byte{g.Large.SHA256}, len(g.Packs))) }

// errLost means that a large blob has ceased to be available while it was read.
var errLost = errors.New("a piece of the blob is not available")

// addLarge adds a blob whose pieces next returns, followed by io.EOF.
func (w *writer) addLarge(ctx context.Context, ref blobs.Ref, next func() ([]byte, error)) (err error) {
	g := group{Large: &largeBlob{SHA256: ref.Sum[:], Size: ref.Size}}
	w.pieces = nil
	h := sha256.New()
	size := uint64(0)
	for piece, err := next(); err != io.EOF; piece, err = next() {
		if err != nil {
			return err
		}
		pack, err := w.archive.writeItems(ctx, dataPrefix(w.next.Number), "pack", appendItem(nil, piece))
		w.pieces = append(w.pieces, pack)
		if err != nil {
			return err
		}
		h.Write(piece)
		size += uint64(len(piece))
	}
	if (blobs.Ref{Sum: [32]byte(h.Sum(nil)), Size: size}) != ref {
		return fmt.Errorf("%w: the blob %x does not match its hash", errResponse, ref.Sum)
	}
	g.Packs = w.pieces
	w.pieces = nil
	g.Index, err = w.archive.writeItems(ctx, dataPrefix(w.next.Number), "index", largeIndex(g))
	w.next.Content = append(w.next.Content, g)
	w.content += int64(size)
	return err
}

// fetchLarge copies a blob, given the response with its first piece. It returns the orchestrator's last answer, which
// may say that the blob has turned out to be damaged or deleted.
func (r *run) fetchLarge(ctx context.Context, w want, b *operatorv1.BackupBlob) (*operatorv1.BackupBlob, error) {
	ref := blobs.Ref{Sum: w.Sum, Size: b.Size}
	offset := uint64(0)
	err := r.addLarge(ctx, ref, func() ([]byte, error) {
		if offset >= ref.Size {
			return nil, io.EOF
		}
		if offset > 0 {
			res, err := r.Source.ReadBackupContent(ctx, &operatorv1.ReadBackupContentRequest{
				Sha256: [][]byte{w.Sum[:]}, Explain: w.explain, Pieces: true, Offset: offset,
			})
			if err != nil {
				return nil, err
			}
			if len(res.Blobs) != 1 {
				return nil, fmt.Errorf("%w: %d blobs for one hash", errResponse, len(res.Blobs))
			}
			b = res.Blobs[0]
		}
		switch {
		case !b.Found:
			return nil, errLost
		case len(b.Data) == 0 || b.Size != ref.Size:
			return nil, fmt.Errorf("%w: the blob %x has no piece at offset %d", errResponse, w.Sum, offset)
		}
		offset += uint64(len(b.Data))
		return b.Data, nil
	})
	if errors.Is(err, errLost) { // The next commit removes its pieces.
		return b, nil
	}
	return b, err
}

// replaceLarge is replacePacks for the group of a large blob. It reports whether that was deleted.
func (r *run) replaceLarge(ctx context.Context, m *manifest, g group) (deleted bool, _ error) {
	ref := g.Large.ref()
	deleted = r.isErased(ref.Sum)
	isDamaged := slices.ContainsFunc(g.Packs, func(p object) bool { return r.damage[p.Name] != nil })
	if !deleted && !isDamaged && m.Series == r.next.Series {
		return false, nil
	}
	for _, pack := range g.Packs {
		r.next.Replaces = append(r.next.Replaces, pack.Name)
	}
	if _, lost := r.missing[ref.Sum]; deleted || m.Series != r.next.Series && !lost {
		return deleted, nil
	}
	if !isDamaged {
		err := r.addLarge(ctx, ref, piecesOf(g, func(pack object) ([]events.Blob, error) { return r.archive.readPack(ctx, pack) }))
		if !errors.Is(err, ErrDamaged) {
			return false, err
		}
	}
	return false, r.fetchAgain(ctx, [][32]byte{ref.Sum})
}

// piecesOf returns a function that returns the pieces of a large blob in order, and then io.EOF. If read returns
// nothing for a pack, the error is errLost.
func piecesOf(g group, read func(object) ([]events.Blob, error)) func() ([]byte, error) {
	packs := g.Packs
	return func() ([]byte, error) {
		if len(packs) == 0 {
			return nil, io.EOF
		}
		content, err := read(packs[0])
		switch {
		case err != nil:
			return nil, err
		case len(content) == 0:
			return nil, errLost
		case len(content) > 1:
			return nil, damaged(packs[0].Name, "it has more than one piece")
		}
		packs = packs[1:]
		return content[0].Data(), nil
	}
}

// A pieceReader reads the concatenation of some pieces.
type pieceReader struct {
	next func() ([]byte, error)
	rest []byte
}

func (r *pieceReader) Read(p []byte) (n int, err error) {
	if len(r.rest) == 0 {
		r.rest, err = r.next()
	}
	n = copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, err
}

// loadLarge restores a large blob, unless its packs were replaced or one of them is skipped.
func (r *restorer) loadLarge(ctx context.Context, loader *logcopy.Loader, store *blobs.Store, g group) error {
	if r.catalogue.replaced[g.Packs[0].Name] {
		return nil
	}
	err := loader.PutStream(ctx, store, g.Large.ref(), func() (io.ReadCloser, error) {
		return io.NopCloser(&pieceReader{next: piecesOf(g, func(pack object) ([]events.Blob, error) { return r.readPack(ctx, pack) })}), nil
	})
	switch {
	case errors.Is(err, errLost):
		return nil
	case errors.Is(err, blobs.ErrMismatch):
		return damaged(g.Packs[0].Name, err)
	}
	return err
}

// verifyLarge is verifyGroup for the packs of a large blob.
func (a *archive) verifyLarge(ctx context.Context, c *catalogue, g group, r *Report) error {
	h := sha256.New()
	complete := true
	for _, pack := range g.Packs {
		content, err := a.currentPack(ctx, c, pack)
		if c.replaced[pack.Name] {
			return nil
		}
		complete = complete && err == nil
		if err := r.count(err); err != nil {
			return err
		}
		for _, piece := range content {
			h.Write(piece.Data())
		}
	}
	if !complete {
		return nil
	}
	if [32]byte(h.Sum(nil)) != g.Large.ref().Sum {
		return r.count(damaged(g.Packs[0].Name, "it and the following packs do not match the hash of their blob"))
	}
	r.Blobs++
	r.BlobBytes += int64(g.Large.Size)
	return nil
}
