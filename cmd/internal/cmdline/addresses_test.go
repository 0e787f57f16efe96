package cmdline

import (
	"errors"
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
		if got, err := CleanAddresses(text); !isUsage(err) {
			t.Errorf("%.40q: %q, %v", text, got, err)
		}
	}
}

func isUsage(err error) bool {
	e, ok := errors.AsType[*ExitError](err)
	return ok && e.Code == ExitUsage
}
