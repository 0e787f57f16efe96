package core

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestCleanAddresses(t *testing.T) {
	for text, want := range map[string][]string{
		"http://anna:7420": {"http://anna:7420"},
		"anna:7420, https://bert.example/,http://anna:7420/": {"http://anna:7420", "https://bert.example"},
	} {
		if got, err := CleanAddresses(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	many := make([]string, maxAddresses+1)
	for i := range many {
		many[i] = "anna:" + strconv.Itoa(7420+i)
	}
	for _, text := range []string{"", "anna:7420,", "ftp://anna", strings.Join(many, ",")} {
		if got, err := CleanAddresses(text); ExitCode(err) != ExitUsage {
			t.Errorf("%.40q: %q, %v", text, got, err)
		}
	}
}
