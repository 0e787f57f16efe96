package submit

import (
	"slices"
	"strings"
	"testing"
)

// writeOutputs passes the outputs of chunks through a headerWriter, in pieces of the given size.
func writeOutputs(outputs []string, piece int) (string, uint64, error) {
	var out strings.Builder
	w := &headerWriter{to: &out}
	for i, output := range outputs {
		for data := range slices.Chunk([]byte(output), piece) {
			w.next = uint32(i)
			if _, err := w.Write(data); err != nil {
				return "", 0, err
			}
		}
	}
	err := w.endHeader()
	return out.String(), w.written, err
}

func TestHeaderOnce(t *testing.T) {
	for _, c := range []struct{ outputs, want, refusal string }{
		{"a,b\n1,2\n|a,b\n3,4\n", "a,b\n1,2\n3,4\n", ""},
		{"||a\r\n|a\r\n1\r\n||a\r\na\r\n", "a\r\n1\r\na\r\n", ""},
		{"a;\"b\n\"\"c\"\n1\n|a;\"b\n\"\"c\"\n2\n", "a;\"b\n\"\"c\"\n1\n2\n", ""},
		{"5\" nails,b\n1\n|5\" nails,b\n2\n", "5\" nails,b\n1\n2\n", ""},
		{"a,b|a,b|a,b\n1\n|a,b", "a,b\n1\n", ""},
		{"a\n1|a\n2|a\n", "a\n1\n2\n", ""},
		{"||", "", ""},
		{"|a,b\n1\n|a,c\n2\n", "", `chunk 2 begins with "a,c", but that of chunk 1 with "a,b"`},
		{"a,b\n1\n|a,", "", `chunk 1 begins with "a,"`},
		{"\"a\n1\n|\"a\n2\n", "", "chunk 0 (\"\\\"a\\n1\") has a quote that is never closed"},
	} {
		for _, piece := range []int{1, 2, 5, 100} {
			got, n, err := writeOutputs(strings.Split(c.outputs, "|"), piece)
			if c.refusal == "" && (err != nil || got != c.want || n != uint64(len(got))) || c.refusal != "" && (err == nil || !strings.Contains(err.Error(), c.refusal)) {
				t.Errorf("%q in pieces of %d: got %q, %d bytes, %v", c.outputs, piece, got, n, err)
			}
		}
	}
}

// FuzzHeaderOnce checks that the result does not depend on how the outputs are divided into writes.
func FuzzHeaderOnce(f *testing.F) {
	f.Add("a,\"b\n\"\r\n1|a,\"b\n\"\n2\n||a")
	f.Fuzz(func(t *testing.T, text string) {
		whole, _, wholeErr := writeOutputs(strings.Split(text, "|"), len(text)+1)
		if got, _, err := writeOutputs(strings.Split(text, "|"), 1); got != whole || (err == nil) != (wholeErr == nil) {
			t.Fatalf("got %q, %v; with whole outputs %q, %v", got, err, whole, wholeErr)
		}
	})
}
