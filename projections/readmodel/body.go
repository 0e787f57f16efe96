package readmodel

import (
	"encoding/binary"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// A jobBody holds the fields of a job that no list filters or sorts by. They are encoded into one
// column, because every additional column adds to the cost of each write.
type jobBody struct {
	position                     int64 // log position of the job's first record
	stage, chunk                 uint32
	priority                     int32
	tier                         uint32
	round, wave, slots, returned uint32
	mismatches, attempts         uint32
	refereeing                   bool
	basis                        eventv1.VerdictBasis
	detail                       string
	verdictPosition              int64
	verdict                      []byte // encoded TaskVerified
	reuseHash                    int64  // 0 if the job is not indexed for reuse, as in the shorter bodies of schema version 5
	segmentOf                    string // for a segment, the job of its chunk
	progress                     []byte // for that job, the encoded ChunkProgress
	serial                       uint32 // and segment.Chain.Serial
}

func (b *jobBody) fields(c *coder) {
	c.int(&b.position)
	c.u32(&b.stage, &b.chunk, &b.tier, &b.round, &b.wave, &b.slots, &b.returned, &b.mismatches, &b.attempts)
	number(c, &b.priority)
	c.bool(&b.refereeing)
	number(c, &b.basis)
	c.text(&b.detail)
	c.int(&b.verdictPosition)
	c.blob(&b.verdict)
	c.int(&b.reuseHash)
	c.text(&b.segmentOf)
	c.blob(&b.progress)
	c.u32(&b.serial)
}

// An attemptBody holds the fields of an attempt that no list filters or sorts by; see jobBody.
type attemptBody struct {
	position                                           int64
	group                                              string
	dispatched, ackDeadline, acked, runDeadline, ended int64
	rejected                                           eventv1.RejectReason
	detail                                             string
	counts                                             bool
	status                                             eventv1.ResultStatus
	output                                             []byte
	size, fuel                                         uint64
	runMs                                              uint32
	attested                                           bool
	recorded                                           bool // whether the job has counted this result
	misfit                                             eventv1.OutputMisfit
}

func (b *attemptBody) fields(c *coder) {
	c.int(&b.position)
	c.text(&b.group)
	for _, t := range []*int64{&b.dispatched, &b.ackDeadline, &b.acked, &b.runDeadline, &b.ended} {
		c.int(t)
	}
	number(c, &b.rejected)
	c.text(&b.detail)
	c.bool(&b.counts)
	number(c, &b.status)
	c.blob(&b.output)
	c.u64(&b.size)
	c.u64(&b.fuel)
	c.u32(&b.runMs)
	c.bool(&b.attested)
	c.bool(&b.recorded)
	number(c, &b.misfit)
}

// A body is a value that passes each of its fields to a coder. The same method serves for encoding
// and decoding.
type body interface{ fields(*coder) }

func encodeBody(b body, into []byte) []byte {
	c := coder{bytes: into[:0], writes: true}
	b.fields(&c)
	return c.bytes
}

// add appends the encoding of b to c.bytes and returns the appended bytes.
func (c *coder) add(b body) []byte {
	from := len(c.bytes)
	b.fields(c)
	return c.bytes[from:]
}

// decodeBody decodes bytes into b. It reports no error for truncated input, because only this
// package writes the rows.
func decodeBody(b body, bytes []byte) { b.fields(&coder{bytes: bytes}) }

// A coder either appends fields to bytes or consumes them from the start of bytes.
type coder struct {
	bytes  []byte
	writes bool

	// These fields save allocations when a row of many jobs is decoded (see decodePackedRow). whole
	// is the entire input, from which strings are sliced, and attempts is preallocated memory.
	whole    string
	attempts []packedAttempt
}

func (c *coder) u64(v *uint64) {
	if c.writes {
		c.bytes = binary.AppendUvarint(c.bytes, *v)
		return
	}
	n, k := binary.Uvarint(c.bytes)
	if k <= 0 {
		c.bytes = nil
		return
	}
	*v, c.bytes = n, c.bytes[k:]
}

func (c *coder) int(v *int64) {
	n := uint64(*v)<<1 ^ uint64(*v>>63)
	c.u64(&n)
	*v = int64(n>>1) ^ -int64(n&1)
}

func (c *coder) u32(all ...*uint32) {
	for _, v := range all {
		n := uint64(*v)
		c.u64(&n)
		*v = uint32(n)
	}
}

func number[T ~int32](c *coder, v *T) {
	n := int64(*v)
	c.int(&n)
	*v = T(n)
}

func (c *coder) bool(v *bool) {
	var n uint64
	if *v {
		n = 1
	}
	c.u64(&n)
	*v = n != 0
}

func (c *coder) blob(v *[]byte) {
	n := uint64(len(*v))
	c.u64(&n)
	if c.writes {
		c.bytes = append(c.bytes, *v...)
		return
	}
	n = min(n, uint64(len(c.bytes)))
	*v, c.bytes = c.bytes[:n:n], c.bytes[n:]
}

func (c *coder) text(v *string) {
	if c.writes {
		n := uint64(len(*v))
		c.u64(&n)
		c.bytes = append(c.bytes, *v...)
		return
	}
	var b []byte
	c.blob(&b)
	if c.whole == "" {
		*v = string(b)
		return
	}
	end := len(c.whole) - len(c.bytes)
	*v = c.whole[end-len(b) : end]
}
