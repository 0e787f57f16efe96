package plan

import "testing"

func TestOnlySimpleReductionsOfOneElementAreFolded(t *testing.T) {
	for op, want := range map[string]bool{"ReduceSum": true, "ReduceMax": true, "ArgMax": false, "ReduceSumSquare": false} {
		if got := reduceConstant(op, intConstant([]int64{3}, 1), []int{0}) != nil; got != want {
			t.Errorf("%s of [3] was folded to its element: %v, want %v", op, got, want)
		}
	}
}
