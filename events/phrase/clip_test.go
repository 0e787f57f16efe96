package phrase

import "testing"

func TestClipping(t *testing.T) {
	for i, c := range []struct{ got, want string }{
		{Clip("äöü", 3), "äöü"},
		{Clip("äöüß", 3), "äö…"},
		{Clip("ab", 1), "…"},
		{ClipBytes("äöü", 6), "äöü"},
		{ClipBytes("äöü", 5), "äö"},
		{ClipBytes("ä", 1), ""},
		{ClipBytes("a\xff\xfeb", 8), "a?b"},
		{ShortHex([]byte{1, 2, 3}, 2), "0102"},
		{ShortHex([]byte{1}, 2), "01"},
	} {
		if c.got != c.want {
			t.Errorf("case %d: got %q, want %q", i, c.got, c.want)
		}
	}
}
