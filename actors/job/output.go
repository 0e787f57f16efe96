package job

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/bits"
	"unsafe"

	"google.golang.org/protobuf/proto"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Misfit reports how an output misses what its job asks for. Whoever ran the module faithfully is not to blame: the job's
// spec and its module do not fit each other, and every faithful run says so.
func Misfit(want *eventv1.OutputSpec, output []byte) eventv1.OutputMisfit {
	switch {
	case !FitsLength(want, uint64(len(output))):
		return eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH
	case !want.GetAllowNonFinite() && !allFinite(want.GetDtype(), output):
		return eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE
	}
	return eventv1.OutputMisfit_OUTPUT_MISFIT_UNSPECIFIED
}

// FitsLength holds a length against shape and element type; without a shape it wants whole elements.
func FitsLength(want *eventv1.OutputSpec, size uint64) bool {
	total, whole := expectedSize(want)
	if whole {
		return size == total
	}
	return total == 0 || size%total == 0
}

// wanted is the length of an output with a shape; without one it is that of an element, and not the whole.
func expectedSize(want *eventv1.OutputSpec) (size uint64, whole bool) {
	size, _ = ElementSize(want.GetDtype())
	for _, dim := range want.GetShape() {
		high, low := bits.Mul64(size, dim)
		if high != 0 {
			return math.MaxUint64, true // Check refuses such a job
		}
		size = low
	}
	return size, len(want.GetShape()) > 0
}

// misfitText says what somebody got and what the job asks for: "2 replicas agree on" an output that is described.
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

// allFinite reports whether no element of a float payload is NaN or infinite: whether no exponent is all ones.
func allFinite(t eventv1.ElementType, b []byte) bool {
	switch t {
	case eventv1.ElementType_ELEMENT_TYPE_F32:
		words, rest := asWords(b)
		for _, w := range words { // two at a time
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

// littleEndian says that words in memory are what they are on the wire.
var littleEndian = binary.NativeEndian.Uint16([]byte{1, 0}) == 1

// asWords views the front of b as 64-bit words where memory allows it; rest is what is left.
func asWords(b []byte) (words []uint64, rest []byte) {
	p := unsafe.SliceData(b)
	if !littleEndian || len(b) < 8 || uintptr(unsafe.Pointer(p))%8 != 0 {
		return nil, b
	}
	n := len(b) / 8
	return unsafe.Slice((*uint64)(unsafe.Pointer(p)), n), b[8*n:]
}

// plainOutput is how many bytes an output may have when neither job nor deployment says less.
const defaultOutputLimit = uint64(16) << 20

// limited is the spec with the deployment's limit on outputs where the job names none: who computes it has to know. A job
// that asks for a shape may have as much as it takes. The spec itself is not changed.
func withOutputLimit(spec *eventv1.JobSpec, p *eventv1.JobPolicy) *eventv1.JobSpec {
	if spec.GetOutput().GetMaxBytes() != 0 || p.GetOutputLimit() == 0 {
		return spec
	}
	limit := defaultOutputLimit
	if size, whole := expectedSize(spec.GetOutput()); whole {
		limit = max(limit, size)
	}
	if limit = min(limit, p.OutputLimit); limit == defaultOutputLimit {
		return spec
	}
	spec = proto.CloneOf(spec)
	if spec.Output == nil {
		spec.Output = &eventv1.OutputSpec{}
	}
	spec.Output.MaxBytes = limit
	return spec
}
