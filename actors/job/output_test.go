package job

import (
	"math"
	"testing"

	"pgregory.net/rapid"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestMisfit(t *testing.T) {
	const (
		fine      = eventv1.OutputMisfit_OUTPUT_MISFIT_UNSPECIFIED
		length    = eventv1.OutputMisfit_OUTPUT_MISFIT_LENGTH
		nonFinite = eventv1.OutputMisfit_OUTPUT_MISFIT_NON_FINITE
		f32       = eventv1.ElementType_ELEMENT_TYPE_F32
	)
	nan := []byte{0, 0, 0xc0, 0x7f}
	for name, c := range map[string]struct {
		want   *eventv1.OutputSpec
		output []byte
		is     eventv1.OutputMisfit
	}{
		"no output spec":    {nil, make([]byte, 13), fine},
		"matching shape":    {&eventv1.OutputSpec{Dtype: f32, Shape: []uint64{2, 2}}, make([]byte, 16), fine},
		"too short":         {&eventv1.OutputSpec{Dtype: f32, Shape: []uint64{2, 2}}, make([]byte, 12), length},
		"whole elements":    {&eventv1.OutputSpec{Dtype: f32}, make([]byte, 12), fine},
		"half an element":   {&eventv1.OutputSpec{Dtype: f32}, make([]byte, 14), length},
		"NaN":               {&eventv1.OutputSpec{Dtype: f32}, nan, nonFinite},
		"NaN is allowed":    {&eventv1.OutputSpec{Dtype: f32, AllowNonFinite: true}, nan, fine},
		"overflowing shape": {&eventv1.OutputSpec{Dtype: f32, Shape: []uint64{math.MaxUint64, 9}}, nil, length},
		"NaN as an integer": {&eventv1.OutputSpec{Dtype: eventv1.ElementType_ELEMENT_TYPE_U32}, nan, fine},
	} {
		if got := Misfit(c.want, c.output); got != c.is {
			t.Errorf("%s: %v, want %v", name, got, c.is)
		}
	}
}

// allFinite agrees with a simple byte-wise scan at every alignment.
func TestFiniteScan(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		b := rapid.SliceOfN(rapid.SampledFrom([]byte{0, 1, 0x7f, 0x80, 0xf0, 0xff}), 0, 80).Draw(t, "bytes")
		b = b[min(len(b), rapid.IntRange(0, 8).Draw(t, "offset")):]
		for kind, size := range map[eventv1.ElementType]int{
			eventv1.ElementType_ELEMENT_TYPE_F32: 4, eventv1.ElementType_ELEMENT_TYPE_F64: 8,
		} {
			whole := b[:len(b)/size*size]
			want := true
			for i := 0; i < len(whole); i += size {
				e := whole[i : i+size]
				top, next := e[size-1]&0x7f, e[size-2]
				want = want && (top != 0x7f || size == 4 && next&0x80 == 0 || size == 8 && next&0xf0 != 0xf0)
			}
			if got := allFinite(kind, whole); got != want {
				t.Fatalf("%s %x: %v, want %v", kind, whole, got, want)
			}
		}
	})
}
