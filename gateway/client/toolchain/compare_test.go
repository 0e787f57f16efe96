package toolchain

import (
	"slices"
	"testing"
)

func wrote(name, content string) Outcome {
	return Outcome{Outputs: map[string][]byte{name: []byte(content)}}
}

func TestCompareNamesTheFirstDifference(t *testing.T) {
	for want, pair := range map[Difference][2]Outcome{
		{Where: "standard output, at line 2, byte 4", Job: `"bc"`, Native: `"b\x1b"`}: {
			wrote("stdout", "a\nbc\nd"), wrote("stdout", "a\nb\x1b\ne"),
		},
		{Where: `the file "f", at line 1, byte 2`, Job: `"a", where it ends`, Native: `"a"`}: {
			wrote("f", "a"), wrote("f", "a\n"),
		},
		{Where: `the file "a"`, Job: "not written", Native: "written"}:      {wrote("b", ""), wrote("a", "")},
		{Where: "the exit status", Job: "success", Native: "exit status 3"}: {{}, {Failure: "exit status 3"}},
	} {
		if got := Compare(pair[0], pair[1]); got == nil || *got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestOnlyPathsOfAJobBecomeRelative(t *testing.T) {
	got := directory{}.relativePaths([]string{"/data/a", "--to=/out", "-i/data/a", "/database", "a/data/b"})
	if want := []string{"data/a", "--to=out", "-idata/a", "/database", "a/data/b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzCompare(f *testing.F) {
	f.Add("a\n", "a")
	f.Fuzz(func(t *testing.T, a, b string) {
		if d := Compare(wrote("f", a), wrote("f", b)); (d == nil) != (a == b) || d != nil && d.Job == d.Native {
			t.Errorf("got %+v", d)
		}
	})
}
