package cmdline

import (
	"os"

	"golang.org/x/term"
)

// TerminalWidth returns the width of the terminal v in columns, or 0 if v is not a terminal.
func TerminalWidth(v any) int {
	f, ok := v.(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}
