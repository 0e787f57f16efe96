package workercmd

import (
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/term"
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
	_, height, err := term.GetSize(int(s.Fd()))
	s.shown = err == nil && height > 1 && inForeground(s.File)
	if s.shown {
		lines = lines[:min(len(lines), height-1)]
		block := eraseBelow + wrapOff + "\n" + strings.Join(lines, "\n") + wrapOn
		_, _ = fmt.Fprintf(s.File, "%s\r\x1b[%dA", block, len(lines))
	}
	return s.shown
}
