package audit

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events"
	auditv1 "github.com/shardy-network/orchestrator/proto/shardy/audit/v1"
)

// These errors mean that a file cannot be checked at all.
var (
	ErrNoBundle = errors.New("not a bundle")
	ErrDamaged  = errors.New("the bundle is damaged")
	ErrFormat   = errors.New("this build does not support the bundle's format")
)

const (
	maxContents  = 4096
	maxPath      = 64      // hashes per proof
	maxHeadBytes = 1 << 16 // size of each field before the records
	recordPath   = 11      // field number of auditv1.Record.path
	maxEntries   = MaxCaseRecords + maxContents + 16
)

// parsedBundle is a well-formed bundle whose contents have not been verified yet.
type parsedBundle struct {
	job      string
	maker    *auditv1.Maker
	anchor   *auditv1.Anchor // nil if there is none
	records  []events.Record
	proofs   []rawProof
	contents []rawContent
}

type rawContent struct{ sum, data []byte }

// parseBundle parses a bundle. Its allocations are proportional to the size of the file, whatever
// the file contains.
func parseBundle(file []byte) (*parsedBundle, error) {
	if len(file) > MaxBundleBytes {
		return nil, fmt.Errorf("%w: the file has %d bytes, the limit is %d", ErrNoBundle, len(file), MaxBundleBytes)
	}
	end := len(file) - len(sumField) - sha256.Size
	if end < 0 || !bytes.Equal(file[end:end+len(sumField)], sumField) {
		return nil, fmt.Errorf("%w: the file does not end with a checksum and may be truncated", ErrNoBundle)
	}
	if sum := sha256.Sum256(file[:end]); !bytes.Equal(sum[:], file[len(file)-sha256.Size:]) {
		return nil, fmt.Errorf("%w: its SHA-256 is %x, but the stored checksum is %x", ErrDamaged, sum, file[len(file)-sha256.Size:])
	}
	u := &parsedBundle{}
	head, rest, err := splitHead(file[:end])
	if err != nil {
		return nil, err
	}
	if err := u.parseHead(head); err != nil {
		return nil, err
	}
	return u, u.parseBody(rest)
}

// splitHead splits a bundle at its first record.
func splitHead(b []byte) (head, rest []byte, err error) {
	for rest = b; len(rest) > 0; {
		num, kind, n := protowire.ConsumeTag(rest)
		if n < 0 || num < 1 {
			return nil, nil, fmt.Errorf("%w: invalid field tag", ErrNoBundle)
		}
		if num >= bundleRecords {
			break
		}
		size := protowire.ConsumeFieldValue(num, kind, rest[n:])
		if size < 0 || size > maxHeadBytes {
			return nil, nil, fmt.Errorf("%w: field %d is malformed or too long", ErrNoBundle, num)
		}
		rest = rest[n+size:]
		if len(b)-len(rest) > 4*maxHeadBytes {
			return nil, nil, fmt.Errorf("%w: the header is too large", ErrNoBundle)
		}
	}
	return b[:len(b)-len(rest)], rest, nil
}

func (u *parsedBundle) parseHead(b []byte) error {
	m := new(auditv1.Bundle)
	if err := unmarshalStrict(b, m); err != nil {
		return err
	}
	switch {
	case m.Format != BundleFormat:
		return fmt.Errorf("%w: format %d", ErrFormat, m.Format)
	case events.CheckEntityID(m.Job) != nil:
		return fmt.Errorf("%w: the job ID is missing or invalid", ErrNoBundle)
	}
	u.job, u.maker, u.anchor = m.Job, m.Maker, m.Anchor
	if u.anchor != nil && len(m.ProtoReflect().GetUnknown())+len(u.anchor.ProtoReflect().GetUnknown()) > 0 {
		return fmt.Errorf("%w: the checkpoint has unknown fields", ErrNoBundle)
	}
	return nil
}

// unmarshalStrict decodes b into m and rejects unknown top-level fields.
func unmarshalStrict(b []byte, m proto.Message) error {
	if err := proto.Unmarshal(b, m); err != nil {
		return fmt.Errorf("%w: %w", ErrNoBundle, err)
	}
	if len(m.ProtoReflect().GetUnknown()) > 0 {
		return fmt.Errorf("%w: %s has unknown fields", ErrNoBundle, events.TypeOf(m))
	}
	return nil
}

// parseBody parses the records and the blobs that follow them.
func (u *parsedBundle) parseBody(b []byte) error {
	var last protowire.Number
	for n := 0; len(b) > 0; n++ {
		num, kind, size := protowire.ConsumeTag(b)
		if size < 0 || kind != protowire.BytesType || num < last || n > maxEntries {
			return fmt.Errorf("%w: fields are malformed, out of order or too many", ErrNoBundle)
		}
		b, last = b[size:], num
		field, size := protowire.ConsumeBytes(b)
		if size < 0 {
			return fmt.Errorf("%w: a field is truncated", ErrNoBundle)
		}
		b = b[size:]
		var err error
		switch num {
		case bundleRecords:
			err = u.parseRecord(field)
		case bundleContents:
			err = u.parseContent(field)
		default:
			err = fmt.Errorf("%w: unknown field %d", ErrNoBundle, num)
		}
		if err != nil {
			return err
		}
	}
	if len(u.records) == 0 {
		return fmt.Errorf("%w: it contains no records", ErrNoBundle)
	}
	return nil
}

func (u *parsedBundle) parseRecord(field []byte) error {
	if len(u.records) >= MaxCaseRecords || !pathWithinLimit(field) {
		return fmt.Errorf("%w: too many records, or too many hashes in a proof", ErrNoBundle)
	}
	m := new(auditv1.Record)
	if err := unmarshalStrict(field, m); err != nil {
		return err
	}
	if err := u.checkRecord(m); err != nil {
		return fmt.Errorf("%w: record %d: %w", ErrNoBundle, len(u.records), err)
	}
	u.records = append(u.records, events.Record{
		Draft:  events.Draft{ID: events.ID(m.Id), Type: m.Type, JSON: m.Json, Data: m.Data, Meta: m.Meta},
		Stream: m.Stream, Rev: m.Revision, Pos: events.Position(m.Position), Time: time.Unix(0, m.TimeNs).UTC(),
	})
	u.proofs = append(u.proofs, rawProof{int64(m.Leaf), m.Path})
	return nil
}

// pathWithinLimit reports whether an encoded record has at most maxPath hashes. It runs before
// decoding, because an empty hash takes two bytes in the file but far more in memory.
func pathWithinLimit(field []byte) bool {
	hashes := 0
	for len(field) > 0 {
		num, kind, n := protowire.ConsumeTag(field)
		if n < 0 {
			return true // the decoder will report the error
		}
		size := protowire.ConsumeFieldValue(num, kind, field[n:])
		if size < 0 {
			return true
		}
		if num == recordPath {
			hashes++
		}
		field = field[n+size:]
	}
	return hashes <= maxPath
}

// checkRecord checks that a record is within the limits of every event log and belongs to the
// bundle's job.
func (u *parsedBundle) checkRecord(m *auditv1.Record) error {
	if len(m.Id) != len(events.ID{}) {
		return fmt.Errorf("the event ID has an invalid length of %d bytes", len(m.Id))
	}
	if err := events.CheckAppend(m.Stream, []events.Draft{{ID: events.ID(m.Id), Type: m.Type, Data: m.Data, Meta: m.Meta}}); err != nil {
		return err
	}
	if m.Leaf > math.MaxInt64 {
		return fmt.Errorf("leaf index %d is out of range", m.Leaf)
	}
	for _, h := range m.Path {
		if len(h) != sha256.Size {
			return fmt.Errorf("a hash in the proof has %d bytes, want 32", len(h))
		}
	}
	if m.Stream == jobPrefix+u.job {
		return nil
	}
	if id, ok := strings.CutPrefix(m.Stream, assignmentPrefix); ok {
		if job, slot, err := actors.ParseSlotID(id); err == nil && job == u.job && actors.SlotID(job, slot) == id {
			return nil
		}
	}
	return fmt.Errorf("stream %q does not belong to job %s", m.Stream, u.job)
}

// parseContent parses a blob without copying it.
func (u *parsedBundle) parseContent(field []byte) error {
	var c rawContent
	for _, part := range []struct {
		num protowire.Number
		to  *[]byte
	}{{contentSum, &c.sum}, {contentData, &c.data}} {
		num, kind, n := protowire.ConsumeTag(field)
		if n < 0 || num != part.num || kind != protowire.BytesType {
			return fmt.Errorf("%w: content %d is malformed", ErrNoBundle, len(u.contents))
		}
		value, size := protowire.ConsumeBytes(field[n:])
		if size < 0 {
			return fmt.Errorf("%w: content %d is truncated", ErrNoBundle, len(u.contents))
		}
		*part.to, field = value, field[n+size:]
	}
	if len(c.sum) != sha256.Size || len(field) > 0 || len(u.contents) >= maxContents {
		return fmt.Errorf("%w: content %d is malformed, or there are too many", ErrNoBundle, len(u.contents))
	}
	u.contents = append(u.contents, c)
	return nil
}

// checkContents returns the bundle's valid blobs. It reports and drops a blob that does not match
// its hash or that no fact refers to.
func (u *parsedBundle) checkContents(c *Case, found *findings) bundleBlobs {
	named := map[[32]byte]bool{}
	for _, sum := range c.contents() {
		named[sum] = true
	}
	h := bundleBlobs{}
	for _, raw := range u.contents {
		sum := [32]byte(raw.sum)
		switch actual := sha256.Sum256(raw.data); {
		case actual != sum:
			found.add(&u.records[0], Blob, "content %x hashes to %x", sum, actual)
		case !named[sum]:
			found.add(&u.records[0], Blob, "no fact refers to content %x", sum)
		default:
			h[sum] = raw.data
		}
	}
	return h
}
