package version

import "testing"

func FuzzParse(f *testing.F) {
	f.Add("1.2.3-rc.1+dirty")
	f.Add("(devel)")
	f.Fuzz(func(t *testing.T, text string) {
		v := Parse(text)
		if Parse(v) != v || Older(v, text) || Older(text, v) {
			t.Errorf("%q became %q, which is another version", text, v)
		}
	})
}
