package operator

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// maxNamedRanges is the number of chunks, or ranges of chunks, that an error lists.
const maxNamedRanges = 100

// An outputSender turns outputs into the responses of one DownloadOutput call.
type outputSender struct {
	content *contentStore
	req     *operatorv1.DownloadOutputRequest
	view    *pipelineView
	send    func(*operatorv1.DownloadOutputResponse) error

	cursor  *outputCursor
	at      uint64                             // the offset of the next byte in the whole output
	pending *operatorv1.DownloadOutputResponse // the response that is being filled, or nil

	seen int // The client's data reflects this many entries of view.corrected.
	read int // the number of entries that readCorrections has read
	// unseen is the first chunk that was corrected before a resumed download reached its offset, or MaxUint32.
	unseen uint32
	// staleBelow is not 0 once the client has a wrong output. The client then has no chunk from this one on.
	staleBelow uint32
}

func newOutputSender(
	entities *entityReader, content *contentStore, req *operatorv1.DownloadOutputRequest, v *pipelineView,
	send func(*operatorv1.DownloadOutputResponse) error,
) *outputSender {
	s := &outputSender{
		content: content,
		req:     req,
		view:    v,
		send:    send,
		cursor:  newOutputCursor(entities, v),
		seen:    len(v.corrected),
		unseen:  math.MaxUint32,
	}
	if (req.Follow || req.Partial) && req.From > 0 {
		s.seen = min(s.seen, int(req.Corrections))
	}
	s.read = s.seen
	s.readCorrections()
	return s
}

// takesUnchecked reports whether the call ends with the outputs that the running pipeline has now.
func (s *outputSender) takesUnchecked() bool {
	return s.req.AcceptUnchecked && s.view.offersUnchecked()
}

// readCorrections compares the view's new corrections with the chunks that were sent. It must follow each change of the
// view.
func (s *outputSender) readCorrections() {
	resuming := s.at < s.req.From
	for _, chunk := range s.view.corrected[s.read:] {
		if chunk < s.cursor.chunk {
			s.staleBelow = max(s.staleBelow, s.cursor.chunk)
		} else if resuming {
			s.unseen = min(s.unseen, chunk)
		}
	}
	s.read = len(s.view.corrected)
}

// checkSent returns an error if the client has a wrong output, unless further corrections are worth waiting for. It
// does not wait for input, because the client may be waiting for output before it sends more.
func (s *outputSender) checkSent() error {
	v := s.view
	needsInput := v.p.MoreChunks && v.p.Settled == v.p.Chunks && !v.sample.recomputing()
	switch {
	case s.staleBelow == 0 || v.running() && v.sample.lied && !needsInput && !s.takesUnchecked():
		return nil
	case v.discarded.corrections > s.seen:
		return errDiscarded
	}
	chunks := slices.Compact(slices.Sorted(slices.Values(v.corrected[s.seen:])))
	sent, _ := slices.BinarySearch(chunks, s.staleBelow)
	text := nameChunks(chunks[:sent])
	if v.running() {
		text += " so far"
	}
	return fmt.Errorf("%w: %s", errCorrected, text)
}

// nameChunks lists ascending chunks for an error.
func nameChunks(chunks []uint32) string {
	total := len(chunks)
	if total == 1 {
		return fmt.Sprint("chunk ", chunks[0])
	}
	var ranges []string
	for len(chunks) > 0 && len(ranges) < maxNamedRanges {
		n := 1
		for n < len(chunks) && chunks[n] == chunks[n-1]+1 {
			n++
		}
		text := fmt.Sprint(chunks[0])
		if n > 1 {
			text += fmt.Sprint("-", chunks[n-1])
		}
		ranges = append(ranges, text)
		chunks = chunks[n:]
	}
	if len(chunks) > 0 {
		ranges = append(ranges, fmt.Sprintf("and %d more", len(chunks)))
	}
	return fmt.Sprintf("chunks %s (%d in all)", strings.Join(ranges, ", "), total)
}

// sendReady sends all outputs that the cursor has, unless the client must start again or outputs are about to change.
func (s *outputSender) sendReady(ctx context.Context) error {
	if s.staleBelow > 0 || s.view.running() && s.view.sample.recomputing() && !s.takesUnchecked() {
		return nil
	}
	for {
		chunk, output, err := s.cursor.next(ctx, s.takesUnchecked())
		if err != nil {
			return err
		}
		if s.at < s.req.From && (output == nil || chunk >= s.unseen) && s.unseen != math.MaxUint32 {
			// A correction can change an output's size, so the offset no longer identifies a chunk.
			s.staleBelow = math.MaxUint32
			return nil
		}
		if s.at >= s.req.From {
			s.seen = s.read
		}
		if output == nil {
			return s.flush()
		}
		if end := s.at + output.Size; end < s.req.From || end == s.req.From && output.Size > 0 {
			s.at = end
			continue
		}
		known := s.req.From - min(s.at, s.req.From)
		s.at += known
		if err := s.content.sendContentFrom(ctx, output, known, func(part []byte) error { return s.add(chunk, part) }); err != nil {
			return fmt.Errorf("chunk %d: %w", chunk, err)
		}
	}
}

// add sends the next bytes of the output, or keeps a copy of them to be joined with the following ones.
func (s *outputSender) add(chunk uint32, part []byte) error {
	if s.pending == nil {
		s.pending = &operatorv1.DownloadOutputResponse{
			Chunk:       chunk,
			At:          s.at,
			Corrections: uint32(len(s.view.corrected)),
			Resumptions: s.view.p.Resumptions,
		}
	}
	s.pending.Data = append(s.pending.Data, part...)
	s.at += uint64(len(part))
	if s.req.Join && len(s.pending.Data) < partBytes {
		return nil
	}
	return s.flush()
}

func (s *outputSender) flush() error {
	m := s.pending
	s.pending = nil
	if m == nil {
		return nil
	}
	return s.send(m)
}
