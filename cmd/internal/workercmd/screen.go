package workercmd

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/term"

	"github.com/shardy-network/orchestrator/gateway/agent/limits"
)

const (
	eraseBelow = "\r\x1b[J"
	wrapOff    = "\x1b[?7l"
	wrapOn     = "\x1b[?7h"
)

// A screen is a terminal that shows a block of changing lines below the log. The cursor rests on an empty line above
// the block, so that erasing needs no count of lines, which resizing would invalidate.
type screen struct {
	*os.File

	mu    sync.Mutex
	shown bool // guarded by mu
}

// newScreen returns nil unless w is a terminal that can move its cursor.
func newScreen(w io.Writer) *screen {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) || os.Getenv("TERM") == "dumb" {
		return nil
	}
	return &screen{File: f}
}

// Write erases the block and writes log lines.
func (s *screen) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.eraseLocked()
	return s.File.Write(p)
}

func (s *screen) erase() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.eraseLocked()
}

func (s *screen) eraseLocked() {
	if s.shown {
		_, _ = s.WriteString(eraseBelow)
	}
	s.shown = false
}

// show replaces the block. It reports false if the terminal has no space, or another program is using it.
func (s *screen) show(lines []string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	width, height, err := term.GetSize(int(s.Fd()))
	s.shown = err == nil && height > 1 && inForeground(s.File)
	if s.shown {
		lines = wrap(lines, width)
		lines = lines[:min(len(lines), height-1)]
		block := eraseBelow + wrapOff + "\n" + strings.Join(lines, "\n") + wrapOn
		_, _ = fmt.Fprintf(s.File, "%s\r\x1b[%dA", block, len(lines))
	}
	return s.shown
}

// wrap breaks the lines of a report at spaces where possible, and indents their continuations. The terminal cannot do
// that, because show must know the number of lines.
func wrap(lines []string, width int) (wrapped []string) {
	width = max(width, 2*limits.LabelWidth)
	for _, line := range lines {
		for end := fit(line, width); end < len(line); end = fit(line, width) {
			if space := strings.LastIndexByte(line[:end+1], ' '); space > limits.LabelWidth {
				end = space
			}
			wrapped = append(wrapped, line[:end])
			line = strings.Repeat(" ", limits.LabelWidth) + strings.TrimLeft(line[end:], " ")
		}
		wrapped = append(wrapped, line)
	}
	return wrapped
}

// fit returns the number of bytes of line that certainly fit into width columns.
func fit(line string, width int) int {
	const firstWide = 0x1100 // No earlier character occupies two columns.
	for i, r := range line {
		width--
		if r >= firstWide {
			width--
		}
		if width < 0 {
			return i
		}
	}
	return len(line)
}
