package workercmd

import (
	"slices"
	"testing"
)

func TestLongLinesAreWrapped(t *testing.T) {
	got := wrap([]string{"  About     We fold many proteins", "  Name      一二三四五六七八"}, 24)
	want := []string{"  About     We fold many", "            proteins", "  Name      一二三四五六", "            七八"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
