package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/shardy-network/orchestrator/actors/deletion"
	"github.com/shardy-network/orchestrator/actors/rooms"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/blobs"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/events/logread"
	"github.com/shardy-network/orchestrator/projections"
	"github.com/shardy-network/orchestrator/projections/transparency"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// A Reader answers the reads of a run from an orchestrator's stores. It is safe for concurrent use.
type Reader struct {
	Log   events.Log
	Blobs *blobs.Store
	Reads *Reads // optional
	// Signed returns the next few of the tree sizes, from first on, at which a checkpoint was signed. They are ascending,
	// and no later call adds one below the last of them. It is optional.
	Signed func(ctx context.Context, first uint64) []uint64

	pageBytes  int   // tests lower it
	pieceBytes int64 // if set, the size of a piece, and of the largest blob that is sent whole
}

// A response ends after the decision or the blob with which it reaches these sizes.
const (
	pageBytes    = 4 << 20
	contentBytes = 8 << 20
)

// ReadBackupRecords returns the next page of Shardy's own records.
func (r Reader) ReadBackupRecords(
	ctx context.Context, req *operatorv1.ReadBackupRecordsRequest,
) (*operatorv1.ReadBackupRecordsResponse, error) {
	if req.BaseFrom != nil {
		return r.readBase(ctx, *req.BaseFrom)
	}
	if req.SignedAfter != nil {
		res := new(operatorv1.ReadBackupRecordsResponse)
		if r.Signed != nil && *req.SignedAfter < transparency.MaxSize {
			res.Signed = r.Signed(ctx, *req.SignedAfter+1)
		}
		return res, nil
	}
	res, err := r.readPage(ctx, req)
	if err != nil {
		return nil, err
	}
	// The horizon is read last, so that it explains every record that was not found.
	base, err := logread.Horizon(ctx, r.Log)
	res.Horizon = base.GetSize()
	return res, err
}

// readBase returns the next records of the log's base.
func (r Reader) readBase(ctx context.Context, from uint64) (*operatorv1.ReadBackupRecordsResponse, error) {
	r.Reads.note(0)
	res := new(operatorv1.ReadBackupRecordsResponse)
	size := 0
	for record, err := range logread.Optional(r.Log, events.BaseStream).Records(ctx, events.Span{From: from}) {
		if err != nil {
			return nil, err
		}
		res.Base = append(res.Base, record.Data)
		size += len(record.Data)
		if size >= cmp.Or(r.pageBytes, pageBytes) {
			break
		}
	}
	return res, nil
}

// locateAll returns the positions of the first and the last of some bookmarks, and whether the log has all of them.
func (r Reader) locateAll(ctx context.Context, marks []*operatorv1.RecordBookmark) (first, last events.Position, ok bool, err error) {
	for _, b := range marks {
		last, err = r.locate(ctx, b)
		if err != nil || last == 0 {
			return 0, 0, false, err
		}
		first = cmp.Or(first, last)
	}
	return first, last, true, nil
}

func (r Reader) readPage(ctx context.Context, req *operatorv1.ReadBackupRecordsRequest) (*operatorv1.ReadBackupRecordsResponse, error) {
	head, err := r.Log.Head(ctx)
	if err != nil {
		return nil, err
	}
	first, after, ok, err := r.locateAll(ctx, req.After)
	if !ok {
		return &operatorv1.ReadBackupRecordsResponse{Diverged: true}, err
	}
	r.Reads.note(first)
	res := &operatorv1.ReadBackupRecordsResponse{Head: uint64(head)}
	whole, size := 0, 0 // whole counts the leaves up to the end of the last whole decision
	for record, err := range r.Log.ReadAll(ctx, after, events.Filter{}) {
		if err != nil {
			return nil, err
		}
		if logread.Drops(req.Drop).Check(&record) != nil {
			if whole > 0 {
				break
			}
			// Diverged also stops a client of an earlier release, which would take an empty page for the end of the log.
			return &operatorv1.ReadBackupRecordsResponse{Diverged: true, Dropped: true}, nil
		}
		if !rooms.Owns(record.Stream) && !record.IsGap() {
			continue
		}
		if req.Drop > 0 {
			res.Positions = append(res.Positions, uint64(record.Pos))
		}
		leaf := transparency.AppendLeaf(nil, &record)
		res.Leaves = append(res.Leaves, leaf)
		size += len(leaf)
		if record.Type == erasureDecided {
			sums, err := r.erasedBy(ctx, record)
			if err != nil {
				return nil, err
			}
			res.Erasures = append(res.Erasures, &operatorv1.BackupErasure{Leaf: uint32(len(res.Leaves) - 1), Sha256: sums})
			size += 32 * len(sums)
		}
		if e, err := events.DecodeEnvelope(record); err == nil && e.Index+1 < e.Count {
			continue
		}
		whole = len(res.Leaves)
		res.Position = uint64(record.Pos)
		if size >= cmp.Or(r.pageBytes, pageBytes) {
			break
		}
	}
	res.Leaves = res.Leaves[:whole]
	res.Positions = res.Positions[:min(whole, len(res.Positions))]
	res.Erasures = slices.DeleteFunc(res.Erasures, func(e *operatorv1.BackupErasure) bool { return int(e.Leaf) >= whole })
	return res, nil
}

var erasureDecided = events.TypeOf(new(eventv1.ErasureDecided))

// erasedBy returns the content that a decision erases. It reads only the decision's own round, which may have
// begun before the previous backup.
func (r Reader) erasedBy(ctx context.Context, decided events.Record) (sums [][]byte, _ error) {
	var round []events.Fact // newest first
	for rev, begun := decided.Rev, false; rev > 0 && !begun; rev-- {
		for e, err := range logread.Required(r.Log, decided.Stream).Facts(ctx, events.Span{From: rev, Limit: 1}) {
			if err != nil {
				return nil, err
			}
			_, begun = e.Fact.(*eventv1.ErasureCompleted)
			round = append(round, e.Fact)
		}
	}
	var s deletion.State
	for _, fact := range slices.Backward(round) {
		var err error
		if s, err = deletion.Evolve(s, fact); err != nil {
			return nil, err
		}
	}
	for i := range s.Sums {
		sums = append(sums, s.Sums[i][:])
	}
	return sums, nil
}

// locate returns the position of a bookmarked record, or 0 if the log lacks it.
func (r Reader) locate(ctx context.Context, b *operatorv1.RecordBookmark) (events.Position, error) {
	if len(b.GetId()) != len(events.ID{}) {
		return 0, nil
	}
	want := events.Bookmark{Stream: b.Stream, Rev: b.Revision, ID: events.ID(b.Id), Checksum: b.Checksum}
	record, found, err := r.bookmarked(ctx, b)
	if !found || record.Bookmark(record.Stream, record.Rev) != want {
		return 0, err
	}
	return record.Pos, nil
}

// bookmarked returns the record in the place of a bookmark.
func (r Reader) bookmarked(ctx context.Context, b *operatorv1.RecordBookmark) (events.Record, bool, error) {
	if rooms.Owns(b.Stream) {
		return logread.Optional(r.Log, b.Stream).At(ctx, b.Revision)
	}
	head, err := r.Log.Head(ctx)
	if err != nil || b.Stream != events.GapStream || b.Position == 0 || b.Position > uint64(head) {
		return events.Record{}, false, err
	}
	for record, err := range r.Log.ReadAll(ctx, events.Position(b.Position-1), events.Filter{}) {
		return record, err == nil, err
	}
	return events.Record{}, false, nil
}

// parallelBlobs is the number of blobs that are opened at once. It hides the latency of a remote log or bucket.
const parallelBlobs = 16

// ReadBackupContent returns the first blobs of a request. Every hash must have 32 bytes.
func (r Reader) ReadBackupContent(
	ctx context.Context, req *operatorv1.ReadBackupContentRequest,
) (*operatorv1.ReadBackupContentResponse, error) {
	r.Reads.note(noPosition)
	res := new(operatorv1.ReadBackupContentResponse)
	size := 0
	for sums := range slices.Chunk(req.Sha256, parallelBlobs) {
		var readers [parallelBlobs]io.ReadCloser
		var sizes [parallelBlobs]int64
		var errs [parallelBlobs]error
		var opening sync.WaitGroup
		for i, sum := range sums {
			opening.Go(func() { readers[i], sizes[i], errs[i] = r.Blobs.OpenAt(ctx, [32]byte(sum), int64(req.Offset)) })
		}
		opening.Wait()
		var failure error
		for i := range sums {
			if failure == nil && size < contentBytes {
				var b *operatorv1.BackupBlob
				b, failure = r.readBlob(req, readers[i], sizes[i], errs[i])
				res.Blobs = append(res.Blobs, b)
				size += len(b.GetData())
			}
			if errs[i] == nil {
				readers[i].Close()
			}
		}
		if failure != nil {
			return nil, failure
		}
		if size >= contentBytes {
			break
		}
	}
	if !req.Explain || !slices.ContainsFunc(res.Blobs, func(b *operatorv1.BackupBlob) bool { return !b.Found }) {
		return res, nil
	}
	erased, err := projections.ReadErasures(ctx, r.Log, r.Blobs)
	for i, b := range res.Blobs {
		b.Deleted = !b.Found && erased[[32]byte(req.Sha256[i])] != nil
	}
	return res, err
}

// readBlob reads the result of blobs.Store.OpenAt, or a piece of it.
func (r Reader) readBlob(req *operatorv1.ReadBackupContentRequest, content io.Reader, size int64, err error) (*operatorv1.BackupBlob, error) {
	b := &operatorv1.BackupBlob{Found: true}
	if err == nil && (size > cmp.Or(r.pieceBytes, blocks.MaxWhole) || req.Offset > 0) {
		if !req.Pieces {
			return nil, fmt.Errorf("%w: a blob has %d bytes, which this release of shardy backup cannot copy: upgrade it",
				events.ErrUnsupported, size)
		}
		b.Size = uint64(size)
		if piece := cmp.Or(r.pieceBytes, contentBytes); size-int64(req.Offset) > piece { // The last piece is read to its end.
			content = io.LimitReader(content, piece)
		}
	}
	if err == nil {
		if b.Data, err = io.ReadAll(content); err != nil && !errors.Is(err, blobs.ErrCorrupt) {
			return nil, fmt.Errorf("%w: %v", blobs.ErrUnavailable, err)
		}
	}
	if errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) {
		return new(operatorv1.BackupBlob), nil
	}
	return b, err
}
