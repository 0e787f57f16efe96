package submit

import (
	"fmt"
	"strings"
	"testing"
)

func TestChunkThatCannotFitIsRefused(t *testing.T) {
	for _, c := range []struct {
		chunk, memory uint64
		want          string
	}{
		{chunk: 10, memory: 8, want: "<nil>"},
		{chunk: 500, memory: 516, want: "<nil>"},
		{chunk: 500, memory: 512, want: "try --memory 1024"},
		{chunk: 3580, memory: 3584, want: "divide the input"},
	} {
		if got := fmt.Sprint(checkFit(c.chunk<<20, nil, c.memory<<20)); !strings.HasSuffix(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
