package sandbox

import (
	"encoding/binary"
	"fmt"
	"io"

	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
)

// A frame consists of a kind (1 byte), a length (4 bytes, little-endian) and a payload. A batch
// has two responses, and every other request has one. The next request is sent after they have arrived.
const (
	frameConfig byte = 'C' // childConfig
	frameLoad   byte = 'L' // module hash, module bytes
	frameOffer  byte = 'O' // size of the next module's cache entry, next part of that entry
	frameFetch  byte = 'F' // empty
	frameDrop   byte = 'D' // module hash
	frameShare  byte = 'S' // size of new shared data, which replaces the old; parts follow
	framePart   byte = 'P' // next part of the shared data
	frameRun    byte = 'R' // Task.header, input
	frameBatch  byte = 'B' // a frame R for each task; see batch.go
	noFrame     byte = 0   // stands for the wait for a batch's second response, and is never sent

	// These are the only requests after a frame V with the status paused; see image.go and source.go.
	frameInput      byte = 'i' // the next part of the input
	frameSave       byte = 's' // empty; the response is a pageMap
	frameReadPages  byte = 'r' // empty; the response has the next pages of that map
	frameRestore    byte = 'm' // a pageMap; the response has one byte if it suits the memory
	frameWritePages byte = 'w' // the next pages of that map
	frameContinue   byte = 'c' // empty; the response is that to R
	frameAbandon    byte = 'a' // empty

	// the response to all requests but R. For C it holds the Confinement, for L one byte if there is a
	// new cache entry, and for F the next part of that entry, or nothing at its end. For B it holds a frame V for
	// each finished task, and the response to the next task follows as if that had been sent with R.
	frameDone byte = 'K'
	// the response to R: a native.Fallback, status, fuel, the sizes of the detail and of the standard error, the length of
	// the trace, those two texts, the trace, and the output
	frameVerdict byte = 'V'
	frameError   byte = 'E' // code, text
)

const (
	frameHeaderSize   = 5
	runHeaderSize     = 32 + 1 + 8 + 8 + 4
	verdictHeaderSize = 1 + 8 + 2 + 2 + 1
	functionIndexSize = 4
	maxDetail         = 1024
	maxErrorText      = 4096
	// maxVerdictPrefix is the most that precedes the output in a frame V.
	maxVerdictPrefix = 1 + verdictHeaderSize + maxDetail + link.StateBytes + MaxTrace*functionIndexSize

	flagInterpreter = 1
	flagUnmetered   = 2
	flagShared      = 4
	flagKeepErrors  = 8
	flagTrace       = 16
	flagPauses      = 32  // the child reports the pauses of a module that has any
	flagRestores    = 64  // the run has no input, and begins with a pause
	flagSource      = 128 // the frame has the size of the input in its place

	// paused is the status in a frame V that reports a pause.
	paused = BadOutput + 1
)

func payloadSize(parts [][]byte) (size int) {
	for _, p := range parts {
		size += len(p)
	}
	return size
}

func writeFrame(w io.Writer, kind byte, parts ...[]byte) error {
	var h [frameHeaderSize]byte
	h[0] = kind
	binary.LittleEndian.PutUint32(h[1:], uint32(payloadSize(parts)))
	if _, err := w.Write(h[:]); err != nil {
		return err
	}
	for _, p := range parts {
		if len(p) == 0 {
			continue
		}
		if _, err := w.Write(p); err != nil {
			return err
		}
	}
	return nil
}

func readHeader(r io.Reader) (kind byte, size uint32, err error) {
	var h [frameHeaderSize]byte
	if _, err := io.ReadFull(r, h[:]); err != nil {
		return 0, 0, err
	}
	return h[0], binary.LittleEndian.Uint32(h[1:]), nil
}

// readPayload reads size bytes into buf, or into a new slice if buf is too small.
func readPayload(r io.Reader, buf []byte, size uint32, limit uint64) ([]byte, error) {
	if uint64(size) > limit {
		return nil, fmt.Errorf("%w: frame of %d bytes, limit %d", ErrProtocol, size, limit)
	}
	if uint64(cap(buf)) < uint64(size) {
		buf = make([]byte, size)
	}
	buf = buf[:size]
	if _, err := io.ReadFull(r, buf); err != nil {
		return nil, err
	}
	return buf, nil
}

// splitFrames returns the payloads of consecutive frames of one kind. They share the memory of b.
func splitFrames(b []byte, kind byte) (payloads [][]byte, _ error) {
	for len(b) > 0 {
		if len(b) < frameHeaderSize || b[0] != kind {
			return nil, fmt.Errorf("%w: malformed batch", ErrProtocol)
		}
		size := binary.LittleEndian.Uint32(b[1:])
		b = b[frameHeaderSize:]
		if uint64(size) > uint64(len(b)) {
			return nil, fmt.Errorf("%w: malformed batch", ErrProtocol)
		}
		payloads = append(payloads, b[:size])
		b = b[size:]
	}
	return payloads, nil
}

// header returns the fixed-size part of a run frame. The input follows it.
func (t Task) header() []byte {
	b := make([]byte, 0, runHeaderSize)
	b = append(b, t.Module[:]...)
	var flags byte
	if t.Interpreter {
		flags |= flagInterpreter
	}
	if t.Unmetered {
		flags |= flagUnmetered
	}
	if t.Shared != nil {
		flags |= flagShared
	}
	if t.KeepErrors {
		flags |= flagKeepErrors
	}
	if t.Trace {
		flags |= flagTrace
	}
	if t.Keeper != nil {
		flags |= flagPauses
	}
	if t.restores {
		flags |= flagRestores
	}
	if t.Source != nil {
		flags |= flagSource
	}
	b = append(b, flags)
	b = binary.LittleEndian.AppendUint64(b, t.FuelLimit)
	b = binary.LittleEndian.AppendUint64(b, t.MaxOutput)
	return binary.LittleEndian.AppendUint32(b, wholeSeconds(t.Timeout))
}

// runRequest is a decoded run frame.
type runRequest struct {
	module      [32]byte
	interpreter bool
	unmetered   bool
	withShared  bool
	keepErrors  bool
	trace       bool
	pauses      bool
	restores    bool
	fuel        uint64
	maxOutput   uint64
	seconds     uint32
	shared      []byte // placed before the input; set by the child, not by the frame
	input       []byte
	hasSource   bool
	sourceSize  uint64
	// readSource fills its argument with the input, if hasSource is set. It is set by the child.
	readSource func([]byte) error
	// onPause returns when a paused task is to continue. It is set by the child, and may overwrite input.
	onPause func(memory, Result) error
}

func decodeRun(b []byte) (runRequest, error) {
	if len(b) < runHeaderSize {
		return runRequest{}, fmt.Errorf("%w: run frame of %d bytes", ErrProtocol, len(b))
	}
	r := runRequest{
		interpreter: b[32]&flagInterpreter != 0,
		unmetered:   b[32]&flagUnmetered != 0,
		withShared:  b[32]&flagShared != 0,
		keepErrors:  b[32]&flagKeepErrors != 0,
		trace:       b[32]&flagTrace != 0,
		pauses:      b[32]&flagPauses != 0,
		restores:    b[32]&flagRestores != 0,
		fuel:        binary.LittleEndian.Uint64(b[33:]),
		maxOutput:   binary.LittleEndian.Uint64(b[41:]),
		seconds:     binary.LittleEndian.Uint32(b[49:]),
		input:       b[runHeaderSize:],
	}
	copy(r.module[:], b)
	if b[32]&flagSource != 0 {
		if len(r.input) != 8 {
			return runRequest{}, fmt.Errorf("%w: run frame of %d bytes", ErrProtocol, len(b))
		}
		r.hasSource = true
		r.sourceSize = binary.LittleEndian.Uint64(r.input)
		r.input = nil
	}
	if r.fuel > MaxFuel {
		return runRequest{}, fmt.Errorf("%w: fuel %d", ErrProtocol, r.fuel)
	}
	return r, nil
}

// encodeVerdict returns the part of a verdict frame that precedes the output.
func encodeVerdict(r Result) []byte {
	detail := r.Detail[:min(len(r.Detail), maxDetail)]
	b := make([]byte, 0, verdictHeaderSize+len(detail)+len(r.Errors))
	b = append(b, byte(r.Status))
	b = binary.LittleEndian.AppendUint64(b, r.FuelUsed)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(detail)))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(r.Errors)))
	b = append(b, byte(len(r.Trace)))
	b = append(append(b, detail...), r.Errors...)
	for _, f := range r.Trace {
		b = binary.LittleEndian.AppendUint32(b, f)
	}
	return b
}

// verdictSizes returns the lengths in the header of a verdict.
func verdictSizes(header []byte) (detail, stderr, trace int) {
	return int(binary.LittleEndian.Uint16(header[9:])), int(binary.LittleEndian.Uint16(header[11:])), int(header[13])
}

func decodeVerdict(b []byte) (Result, error) {
	if len(b) < verdictHeaderSize {
		return Result{}, fmt.Errorf("%w: verdict of %d bytes", ErrProtocol, len(b))
	}
	r := Result{Status: Status(b[0]), FuelUsed: binary.LittleEndian.Uint64(b[1:])}
	detail, stderr, trace := verdictSizes(b)
	rest := b[verdictHeaderSize:]
	output := len(rest) - detail - stderr - trace*functionIndexSize
	if r.Status < OK || r.Status > paused || detail > maxDetail || stderr > link.StateBytes || output < 0 ||
		trace > MaxTrace || r.Status != OK && output > 0 {
		return Result{}, fmt.Errorf("%w: malformed verdict", ErrProtocol)
	}
	r.Detail = string(rest[:detail])
	r.Errors = string(rest[detail:][:stderr])
	for i := range trace {
		r.Trace = append(r.Trace, binary.LittleEndian.Uint32(rest[detail+stderr+i*functionIndexSize:]))
	}
	if r.Status == OK {
		r.Output = rest[len(rest)-output:]
	}
	return r, nil
}

func decodeError(b []byte) error {
	if len(b) == 0 || errorCodes[b[0]] == nil {
		return fmt.Errorf("%w: malformed error", ErrProtocol)
	}
	if known := errorCodes[b[0]]; string(b[1:]) == known.Error() {
		return known
	}
	return fmt.Errorf("%w: %.1024s", errorCodes[b[0]], b[1:])
}
