package job

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"math/bits"
	"unsafe"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Misfit reports how an output violates the job's output spec, or returns zero if it does not. A
// violation is not the fault of a worker that ran the module correctly: the spec and the module
// disagree, and every correct run shows the same violation.
func Misfit(want *eventv1.OutputSpec, output []byte) eventv1.OutputMisfit {
	switch {
	case !FitsLength(want, uint64(len(output))):
		return eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH
	case !want.GetAllowNonFinite() && !allFinite(want.GetDtype(), output):
		return eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE
	}
	return eventv1.OutputMisfit_OUTPUT_MISFIT_UNSPECIFIED
}

// ScanMisfit is like Misfit for an output of the given size that is not in memory. It reads all of it. It is meant for the
// orchestrator, and is not offered to other programs.
func ScanMisfit(want *eventv1.OutputSpec, output io.Reader, size uint64) (misfit eventv1.OutputMisfit, _ error) {
	const pieceBytes = 256 << 10 // a multiple of every element's size
	buf := make([]byte, min(size, pieceBytes))
	for left := size; left > 0; {
		piece := buf[:min(left, pieceBytes)]
		if _, err := io.ReadFull(output, piece); err != nil {
			return misfit, err
		}
		left -= uint64(len(piece))
		if !want.GetAllowNonFinite() && !allFinite(want.GetDtype(), piece) {
			misfit = eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE
		}
	}
	if !FitsLength(want, size) {
		misfit = eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH
	}
	return misfit, nil
}

// FitsLength reports whether an output's size matches the spec's shape and element type. Without a
// shape, the size must be a multiple of the element size.
func FitsLength(want *eventv1.OutputSpec, size uint64) bool {
	total, whole := expectedSize(want)
	if whole {
		return size == total
	}
	return total == 0 || size%total == 0
}

// expectedSize returns the size of the whole output and true if the spec has a shape. Otherwise it
// returns the size of one element and false.
func expectedSize(want *eventv1.OutputSpec) (size uint64, whole bool) {
	size, _ = ElementSize(want.GetDtype())
	for _, dim := range want.GetShape() {
		high, low := bits.Mul64(size, dim)
		if high != 0 {
			return math.MaxUint64, true // Check rejects such a job.
		}
		size = low
	}
	return size, len(want.GetShape()) > 0
}

// violationText describes an output violation. subject starts the sentence, as in "2 replicas agree
// on". The text is recorded in a fact and must not change.
func violationText(subject string, how eventv1.OutputMisfit, got *eventv1.BlobRef, want *eventv1.OutputSpec) string {
	if how == eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE {
		return subject + " an output with NaN or infinity; the job does not allow them"
	}
	size, whole := expectedSize(want)
	if whole {
		return fmt.Sprintf("%s an output of %d bytes; the job wants %d", subject, got.GetSize(), size)
	}
	return fmt.Sprintf("%s an output of %d bytes; the job wants elements of %d", subject, got.GetSize(), size)
}

const (
	exp32 = 0x7f800000
	exp64 = 0x7ff0000000000000
)

// allFinite reports whether no element of a floating-point output is NaN or infinite, that is,
// whether no exponent is all ones. It returns true for other element types.
func allFinite(t eventv1.ElementType, b []byte) bool {
	switch t {
	case eventv1.ElementType_ELEMENT_TYPE_F32:
		words, rest := asWords(b)
		for _, w := range words { // two elements per word
			if w&exp32 == exp32 || w>>32&exp32 == exp32 {
				return false
			}
		}
		for ; len(rest) >= 4; rest = rest[4:] {
			if binary.LittleEndian.Uint32(rest)&exp32 == exp32 {
				return false
			}
		}
	case eventv1.ElementType_ELEMENT_TYPE_F64:
		words, rest := asWords(b)
		for _, w := range words {
			if w&exp64 == exp64 {
				return false
			}
		}
		for ; len(rest) >= 8; rest = rest[8:] {
			if binary.LittleEndian.Uint64(rest)&exp64 == exp64 {
				return false
			}
		}
	}
	return true
}

// littleEndian is true if the machine's byte order is that of outputs.
var littleEndian = binary.NativeEndian.Uint16([]byte{1, 0}) == 1

// asWords reinterprets a prefix of b as 64-bit words, if alignment and byte order allow it. rest is
// the remainder of b.
func asWords(b []byte) (words []uint64, rest []byte) {
	p := unsafe.SliceData(b)
	if !littleEndian || len(b) < 8 || uintptr(unsafe.Pointer(p))%8 != 0 {
		return nil, b
	}
	n := len(b) / 8
	return unsafe.Slice((*uint64)(unsafe.Pointer(p)), n), b[8*n:]
}

// defaultOutputLimit is the maximum size of an output, in bytes, if neither the job nor the
// deployment sets another.
const defaultOutputLimit = uint64(16) << 20

// withOutputLimit returns the spec with the deployment's output limit filled in if the job sets
// none, because workers need to know the limit. A job with a shape may exceed the default limit by
// as much as the shape needs, up to the deployment's limit. The argument is not modified.
func withOutputLimit(spec *eventv1.JobSpec, p *eventv1.JobPolicy) *eventv1.JobSpec {
	if spec.GetOutput().GetMaxBytes() != 0 || p.GetOutputLimit() == 0 {
		return spec
	}
	limit := defaultOutputLimit
	if size, whole := expectedSize(spec.GetOutput()); whole {
		limit = max(limit, size)
	}
	limit = min(limit, p.OutputLimit)
	if limit == defaultOutputLimit {
		return spec
	}
	spec = proto.CloneOf(spec)
	if spec.Output == nil {
		spec.Output = &eventv1.OutputSpec{}
	}
	spec.Output.MaxBytes = limit
	return spec
}
