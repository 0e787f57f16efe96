package longchunk

import (
	"bytes"
	"encoding/binary"

	"github.com/shardy-network/orchestrator/actors/segment"
	"github.com/shardy-network/orchestrator/actors/verification/quorum"
	"github.com/shardy-network/orchestrator/actors/workload/wasm/link"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Diagnosis returns the diagnosis to record with a chain's next segment, given its output and the diagnosis of its run.
//
// A segment's fuel limit has a margin for saving, so it can succeed although it has passed the limit of the chunk. Its
// run then has no diagnosis, so the ends of the program's streams are taken from the output.
func Diagnosis(c segment.Chain, s *eventv1.Segment, output segment.Output, ofRun *eventv1.Diagnosis) *eventv1.Diagnosis {
	if s.End == segment.Failure {
		return ofRun
	}
	if s.Used <= c.Spec.FuelLimit {
		return nil
	}
	const outOfFuel = eventv1.ResultStatus_RESULT_STATUS_OUT_OF_FUEL
	tail, offset := output.BodyTail()
	if s.End == segment.State {
		return quorum.NewDiagnosis(outOfFuel, "", link.ReadEnd(hostState(tail, offset)).Errors)
	}
	return quorum.NewDiagnosis(outOfFuel, "the program needs at most a second more than its limit", excerpt(tail))
}

// hostState returns the WASI host's part of a state, or nil. It lies at the end of the memory and always changes, so it
// fills the last of the state's pages; see wrapper.c of package resume. state lacks the given number of bytes at its start.
func hostState(state []byte, offset uint64) []byte {
	const (
		pageBytes        = 4096
		pageCountFromEnd = 8 // the position of footer.pages
	)
	if len(state) < link.StateBytes {
		return nil
	}
	end := pageBytes * uint64(binary.LittleEndian.Uint32(state[len(state)-pageCountFromEnd:]))
	end -= min(end, offset)
	if end < link.StateBytes || end > uint64(len(state)) {
		return nil
	}
	return state[end-link.StateBytes : end]
}

// excerpt returns the end of a result that is text, in the form of errors.c of the WASI host.
func excerpt(result []byte) string {
	const shownBytes = 600
	if len(result) == 0 || bytes.Contains(result, []byte{0}) {
		return ""
	}
	return "[standard output ends with]\n" + string(result[max(len(result)-shownBytes, 0):])
}
