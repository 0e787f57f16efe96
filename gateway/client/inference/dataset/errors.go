package dataset

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// An InputError reports that an input file or an option is invalid or does not match the network.
type InputError struct{ err error }

func (e *InputError) Error() string { return e.err.Error() }
func (e *InputError) Unwrap() error { return e.err }

func inputErrorf(format string, args ...any) error {
	return &InputError{fmt.Errorf(format, args...)}
}

// listNames formats names from a file for a message.
func listNames(names []string) string {
	return listOf(len(names), func(i int) string { return quote(names[i]) })
}

// listOf formats a list of n items for a message, and shortens it if it is long.
func listOf(n int, item func(i int) string) string {
	const shown = 12
	var all []string
	for i := range min(n, shown) {
		all = append(all, item(i))
	}
	if n > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(all, ", "), n-shown)
	}
	return strings.Join(all, ", ")
}

// quote formats a value from a file for a message.
func quote(s string) string { return strconv.Quote(phrase.Clip(s, 60)) }
