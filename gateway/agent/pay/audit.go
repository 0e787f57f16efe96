package pay

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/ledger/seal"
	"github.com/shardy-network/orchestrator/events/ctxtime"
	ledgerv1 "github.com/shardy-network/orchestrator/proto/shardy/ledger/v1"
)

const (
	// disclosureTime is the age up to which an operator must serve the verdicts of a range. Package
	// settlement keeps them for 15 minutes, which leaves a margin for the audit itself and for clocks.
	disclosureTime = 12 * time.Minute
	// recentBlocks is the number of blocks that an operator must serve. It may have pruned older ones.
	recentBlocks = 1000
	auditTimeout = 2 * time.Minute
	// maxAuditBytes limits the traffic of one audit. The pages that it keeps then fit into a claim.
	maxAuditBytes = 48 << 20
	// enoughPageBytes is the size of the pages after which an audit that times out counts as served.
	enoughPageBytes = 1 << 20
	// The pause after an audit keeps the average traffic at auditBytesPerSecond.
	auditBytesPerSecond = 1 << 10
	minAuditPause       = 5 * time.Minute
)

// These are the procedures of an audit, and the field numbers of their messages. The worker does not link
// the generated code of the operator API, because that is large.
const (
	proofPath    = "/shardy.operator.v1.LedgerService/GetProof"
	blockPath    = "/shardy.operator.v1.LedgerService/GetBlock"
	verdictsPath = "/shardy.operator.v1.VerdictService/GetVerdicts"

	fieldCursor, fieldHeader, fieldCertificate, fieldProof = 9, 1, 2, 3
	fieldHeight, fieldBlock                                = 1, 2
	fieldHash, fieldContent                                = 1, 1
)

var (
	errWithheld  = errors.New("the operator refuses or falsifies a part of its payments")
	errAuditFull = errors.New("the audit has reached its limit")
)

// An audit reads the verdicts of an operator's latest ranges, and keeps the pages with which the worker may
// prove that it was cheated. The rest of such a proof is in the receipts and on the public ledger.
type audit struct {
	link             Link
	verifier         *verifier // nil without a genesis
	operator, worker []byte
	jobs             []uint64  // the sorted hashes of the worker's recent jobs
	height           uint64    // the ledger's height
	since            time.Time // earlier ranges are not read
	after            uint64    // nor are those up to this height

	newest    uint64 // the height of the operator's last range
	bytes     int    // the size of all answers
	pageBytes int
	suspect   int // the number of ranges that omit or underpay the worker
}

// run returns nil if the operator has served all verdicts that it must and that the limits allow.
func (a *audit) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, auditTimeout)
	defer cancel()
	err := a.readRanges(ctx)
	if errors.Is(err, errAuditFull) || ctx.Err() != nil && a.pageBytes >= enoughPageBytes {
		return nil
	}
	return err
}

func (a *audit) readRanges(ctx context.Context) (err error) {
	a.newest, err = a.cursorHeight(ctx)
	if err != nil {
		return err
	}
	overdue := time.Now().Add(-disclosureTime)
	for height := a.newest; height > a.after; {
		header, parts, err := a.readBlock(ctx, height)
		if errors.Is(err, errWithheld) && height+recentBlocks < a.height {
			return nil
		}
		if err != nil {
			return err
		}
		at := time.UnixMicro(header.GetTimeUs())
		if header == nil || at.Before(a.since) {
			return nil
		}
		height = 0
		for _, part := range parts { // Some may have failed, so continue with the latest block that any names.
			if part.PreviousHeight < header.Height {
				height = max(height, part.PreviousHeight)
			}
			err := a.readPart(ctx, part)
			if errors.Is(err, errWithheld) && at.Before(overdue) {
				return nil
			}
			if err != nil {
				return fmt.Errorf("the range in block %d: %w", header.Height, err)
			}
		}
	}
	return nil
}

// cursorHeight returns the height of the operator's last range, or 0.
func (a *audit) cursorHeight(ctx context.Context) (uint64, error) {
	answer, err := a.call(ctx, proofPath, bytesField(fieldCursor, a.operator))
	if err != nil {
		return 0, err
	}
	entry := new(ledgerv1.TrieProof)
	err = proto.Unmarshal(fieldOf(answer, fieldProof), entry)
	value := entry.Value
	if err == nil && a.verifier != nil {
		value, _, err = a.verifier.client.Held(fieldOf(answer, fieldHeader), fieldOf(answer, fieldCertificate), entry, seal.CursorKey(a.operator))
	}
	cursor := new(ledgerv1.Cursor)
	if err := errors.Join(err, proto.Unmarshal(value, cursor)); err != nil {
		return 0, fmt.Errorf("the operator's cursor: %w", err)
	}
	return cursor.Height, nil
}

// readBlock returns a block's header and the operator's range settlements in it. The header is nil if the block
// is too old to be verified, because the validators have changed since.
func (a *audit) readBlock(ctx context.Context, height uint64) (*ledgerv1.Header, []*ledgerv1.RangeSettlement, error) {
	request := protowire.AppendVarint(protowire.AppendTag(nil, fieldHeight, protowire.VarintType), height)
	answer, err := a.call(ctx, blockPath, request)
	if err != nil {
		return nil, nil, err
	}
	b := new(ledgerv1.CertifiedBlock)
	header := new(ledgerv1.Header)
	err = proto.Unmarshal(fieldOf(answer, fieldBlock), b)
	err = errors.Join(err, proto.Unmarshal(b.GetBlock().GetHeader(), header))
	root := seal.Root(b.GetBlock().GetTransactions())
	if err != nil || header.Height != height || !bytes.Equal(root[:], header.Transactions) {
		return nil, nil, fmt.Errorf("%w: block %d is malformed", errWithheld, height)
	}
	if a.verifier != nil {
		if header.ValidatorsVersion < a.verifier.client.Validators.Version {
			return nil, nil, nil
		}
		if _, err := a.verifier.client.Block(b.Block.Header, b.Certificate); err != nil {
			return nil, nil, fmt.Errorf("block %d: %w", height, err)
		}
	}
	var parts []*ledgerv1.RangeSettlement
	for _, encoded := range b.Block.Transactions {
		signed := new(ledgerv1.SignedTransaction)
		t := new(ledgerv1.Transaction)
		if proto.Unmarshal(encoded, signed) != nil || proto.Unmarshal(signed.Body, t) != nil || !bytes.Equal(t.Sender, a.operator) {
			continue
		}
		for _, action := range t.Actions {
			if part := action.GetRangeSettlement(); part != nil {
				parts = append(parts, part)
			}
		}
	}
	return header, parts, nil
}

// readPart reads the verdicts of a part that covers the worker. It keeps the pages that omit the worker from one
// of its jobs, and all that name it if they promise more than the part pays.
func (a *audit) readPart(ctx context.Context, part *ledgerv1.RangeSettlement) error {
	i, found := slices.BinarySearchFunc(part.Payees, a.worker, func(p *ledgerv1.Payee, key []byte) int { return bytes.Compare(p.Worker, key) })
	covered := bytes.Compare(a.worker, part.AfterWorker) > 0 && (part.Last || i < len(part.Payees))
	if !covered || part.Pages == 0 {
		return nil
	}
	list, err := a.fetchVerdicts(ctx, part.Root)
	if err != nil {
		return err
	}
	hashes := slices.Collect(slices.Chunk(list, sha256.Size))
	if root := seal.Root(hashes); len(list) != int(part.Pages)*sha256.Size || !bytes.Equal(root[:], part.Root) {
		return fmt.Errorf("%w: the list of its pages has another root", errWithheld)
	}
	var owed uint64
	evidence := map[[32]byte][]byte{}
	naming := map[[32]byte][]byte{}
	for _, hash := range hashes {
		var page pageFindings
		page, err = a.readPage(ctx, hash)
		if err != nil {
			break // The earlier pages may already suffice.
		}
		owed += min(page.owed, math.MaxUint64-owed)
		if page.omits {
			evidence[[32]byte(hash)] = page.encoded
		}
		if page.owed > 0 {
			naming[[32]byte(hash)] = page.encoded
		}
	}
	if owed > 0 && (!found || owed > part.Payees[i].Amount) {
		maps.Copy(evidence, naming)
	}
	if len(evidence) > 0 {
		evidence[[32]byte(part.Root)] = list
		a.keep(evidence)
	}
	return err
}

func (a *audit) keep(evidence map[[32]byte][]byte) {
	a.suspect++
	if a.link.KeepVerdicts == nil {
		return
	}
	if err := a.link.KeepVerdicts(a.operator, evidence); err != nil {
		a.link.Log.Error("cannot keep the verdicts of a payment", "error", err)
	}
}

// pageFindings holds the statements of a page about the worker.
type pageFindings struct {
	encoded []byte
	owed    uint64
	omits   bool // a verdict for one of the worker's jobs does not name it
}

func (a *audit) readPage(ctx context.Context, hash []byte) (f pageFindings, err error) {
	f.encoded, err = a.fetchVerdicts(ctx, hash)
	if err != nil {
		return f, err
	}
	page := new(ledgerv1.VerdictPage)
	if sha256.Sum256(f.encoded) != [32]byte(hash) || proto.Unmarshal(f.encoded, page) != nil {
		return f, fmt.Errorf("%w: a page is malformed or has another hash", errWithheld)
	}
	a.pageBytes += len(f.encoded)
	for _, v := range page.Verdicts {
		if slices.ContainsFunc(v.Workers, func(key []byte) bool { return bytes.Equal(key, a.worker) }) {
			f.owed += min(v.Price, math.MaxUint64-f.owed)
			continue
		}
		_, own := slices.BinarySearch(a.jobs, hashJob(v.Job))
		f.omits = f.omits || own && !v.Forfeit && !v.PartlyPaid
	}
	return f, nil
}

func (a *audit) fetchVerdicts(ctx context.Context, hash []byte) ([]byte, error) {
	answer, err := a.call(ctx, verdictsPath, bytesField(fieldHash, hash))
	return fieldOf(answer, fieldContent), err
}

// call returns the encoded answer of a procedure. It repeats a request that the operator is too busy for.
func (a *audit) call(ctx context.Context, path string, request []byte) ([]byte, error) {
	for a.bytes < maxAuditBytes {
		status, answer, err := a.link.request(ctx, http.MethodPost, path, "application/proto", request)
		a.bytes += len(answer)
		switch {
		case err != nil:
			return nil, err
		case status == http.StatusOK:
			return answer, nil
		case status != http.StatusTooManyRequests && status < http.StatusInternalServerError:
			return nil, fmt.Errorf("%w: status %d", errWithheld, status)
		case ctxtime.Sleep(ctx, time.Second) != nil:
			return nil, fmt.Errorf("the orchestrator answered with status %d", status)
		}
	}
	if a.pageBytes == 0 {
		return nil, errors.New("the operator's answers are large, but hold no verdicts")
	}
	return nil, errAuditFull
}

// bytesField encodes a message with one field.
func bytesField(number protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), value)
}

// fieldOf returns the first length-delimited field with a number, or nil.
func fieldOf(message []byte, want protowire.Number) []byte {
	for len(message) > 0 {
		number, kind, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == want && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(message)
			value, _ := protowire.ConsumeBytes(message[tag:])
			return value
		}
		message = message[size:]
	}
	return nil
}
