package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// ErrFrame reports that a peer sent a frame that no honest validator sends.
var ErrFrame = errors.New("malformed frame")

// frameKind is the first byte of a frame. It determines the body.
type frameKind byte

const (
	// frameIdle has no body. The sender is not running CometBFT. It is never answered.
	frameIdle frameKind = iota + 1
	// frameStatus has a link header if the sender is running CometBFT, and otherwise no body. A
	// receiver that is idle, or at another height, answers with frameIdle.
	frameStatus
	frameComet    // a link header and a message of CometBFT's reactor
	frameVote     // the sender's Vote for the decided block
	frameDecision // the decided block with CometBFT's commit
	frameTxs      // pending transactions, encoded as a payload
)

const (
	frameHeaderBytes = 1 + 8
	// maxCometBlock bounds CometBFT's block, which adds a header and framing to the transactions.
	maxCometBlock = MaxBatchBytes + 128<<10
	// maxFrame bounds a frame. The largest one is a decision with the commit of every validator.
	maxFrame = maxCometBlock + 128<<10
)

// frame is a message between validators. It is encoded as its kind, its height (8 bytes) and its body.
type frame struct {
	kind   frameKind
	height uint64 // the height that the sender is deciding, which is one above its last block
	body   []byte
}

func (f frame) encode() []byte {
	b := make([]byte, 0, frameHeaderBytes+len(f.body))
	b = append(b, byte(f.kind))
	b = binary.BigEndian.AppendUint64(b, f.height)
	return append(b, f.body...)
}

// decodeFrame decodes a frame, whose body aliases b.
func decodeFrame(b []byte) (frame, error) {
	if len(b) < frameHeaderBytes {
		return frame{}, fmt.Errorf("%w: only %d bytes", ErrFrame, len(b))
	}
	f := frame{kind: frameKind(b[0]), height: binary.BigEndian.Uint64(b[1:]), body: b[frameHeaderBytes:]}
	switch {
	case f.kind < frameIdle || f.kind > frameTxs:
		return frame{}, fmt.Errorf("%w: unknown kind %d", ErrFrame, f.kind)
	case f.height == 0:
		return frame{}, fmt.Errorf("%w: height 0", ErrFrame)
	}
	return f, nil
}
