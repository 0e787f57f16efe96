package submit

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/events/manifest"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// origin returns the file, the parameters, the lines or the bytes that chunk i was made from, or "" if they are
// unknown. It is UTF-8 without control characters, of at most manifest.MaxOrigin bytes. For a pipe, i must be the chunk that
// all has yielded last.
func (p *Chunks) origin(i int) string {
	var text string
	switch {
	case i < len(p.Names):
		text = filepath.ToSlash(p.Names[i])
	case p.tasks != nil:
		text = p.tasks.Describe(i)
	case p.pipe != nil:
		text = p.pipe.span.in(p.source)
	case p.cut != nil:
		text = p.cut.span(i).in(p.source)
	}
	if text = escapeOrigin(text); len(text) > manifest.MaxOrigin { // The end says most about the chunk.
		text = "..." + strings.ToValidUTF8(text[len(text)-manifest.MaxOrigin+len("..."):], "")
	}
	return text
}

// escapeOrigin writes each byte of a control character or of invalid UTF-8 as \xNN. Other text stays as it
// is, because the origin of a file serves as its name.
func escapeOrigin(text string) string { return safetext.Escape(text, unicode.IsControl) }

// isAlteredOrigin reports whether an origin may have been escaped or shortened.
func isAlteredOrigin(origin string) bool {
	return strings.Contains(origin, `\x`) || strings.HasPrefix(origin, "...") && len(origin) > manifest.MaxOrigin-utf8.UTFMax
}

// A span is a range of the input's lines, which count from 1, or of its bytes, which count from 0.
type span struct {
	unit       string // "line" or "byte"
	start, end int64  // end is exclusive
}

// in describes the span within the named file. The name may be empty.
func (s span) in(name string) string {
	if name != "" {
		name += " "
	}
	if s.end-s.start <= 1 { // The span of a CSV header without records is empty, and follows the header.
		return fmt.Sprintf("%s%s %d", name, s.unit, s.end-1)
	}
	return fmt.Sprintf("%s%ss %d-%d", name, s.unit, s.start, s.end-1)
}

// sourceName returns the base name of an input. It is empty for standard input and other open
// descriptors, whose names say nothing about the content and may differ between runs.
func sourceName(input string) string {
	if input == "-" || slices.Contains([]string{"/dev", "/dev/fd", "/proc/self/fd"}, filepath.Dir(input)) {
		return ""
	}
	return filepath.Base(input)
}
