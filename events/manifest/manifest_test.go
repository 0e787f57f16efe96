package manifest

import (
	"testing"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

func TestEncodingIsStable(t *testing.T) {
	chunks := []*eventv1.BlobRef{{Sha256: []byte("a"), Size: 1}, {Sha256: []byte("b"), Size: 2}}
	const plain = "\n\x05\n\x01a\x10\x01\n\x05\n\x01b\x10\x02"
	for _, c := range []struct {
		origins []string
		want    string
	}{{nil, plain}, {[]string{"", ""}, plain}, {[]string{"", "x"}, plain + "\x12\x00\x12\x01x"}} {
		if got, err := Encode(chunks, c.origins); err != nil || string(got) != c.want {
			t.Errorf("origins %q: got %q, %v, want %q", c.origins, got, err, c.want)
		}
	}
}
