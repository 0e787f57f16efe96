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

// listNames formats names for a message. It quotes them, because they come from files, and shortens
// a long list.
func listNames(names []string) string {
	const shown = 12
	var all []string
	for _, name := range names[:min(len(names), shown)] {
		all = append(all, quote(name))
	}
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(all, ", "), len(names)-shown)
	}
	return strings.Join(all, ", ")
}

// quote formats a value from a file for a message.
func quote(s string) string { return strconv.Quote(phrase.Clip(s, 60)) }
