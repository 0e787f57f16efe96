package wgsl

import (
	"strings"
)

type tokenKind byte

const (
	end tokenKind = iota
	name
	digits
	punctuation
)

type token struct {
	text string
	kind tokenKind
	at   position
}

var multiCharOperators = strings.Fields("<<= >>= << >> <= >= == != && || += -= *= /= %= &= |= ^= ++ -- ->")

// scanner splits source into tokens. It collects "//! ..." lines as directives and drops other
// comments.
type scanner struct {
	text       string
	at         int
	line       int
	begin      int // offset of the start of the current line
	directives []token
}

func (s *scanner) position() position { return position{s.line, s.at - s.begin + 1} }

func isLetter(c byte) bool { return c == '_' || c|32 >= 'a' && c|32 <= 'z' }
func isDigit(c byte) bool  { return c >= '0' && c <= '9' }

func (s *scanner) all() (tokens []token) {
	for s.at < len(s.text) {
		c, rest := s.text[s.at], s.text[s.at:]
		switch {
		case c == '\n':
			s.at++
			s.line, s.begin = s.line+1, s.at
		case c == ' ' || c == '\t' || c == '\r':
			s.at++
		case strings.HasPrefix(rest, "//"):
			s.comment(rest)
		case strings.HasPrefix(rest, "/*"):
			s.block()
		case c < 32 || c > 126:
			fail(s.position(), "only ASCII is allowed outside comments")
		default:
			t := s.token(c, rest)
			s.at += len(t.text)
			tokens = append(tokens, t)
		}
	}
	return append(tokens, token{at: s.position()})
}

func (s *scanner) token(c byte, rest string) token {
	t := token{text: rest[:1], kind: punctuation, at: s.position()}
	if isLetter(c) || isDigit(c) {
		n := 1
		for n < len(rest) && (isLetter(rest[n]) || isDigit(rest[n]) || rest[n] == '.' && isDigit(c)) {
			n++
		}
		t.text, t.kind = rest[:n], name
		if isDigit(c) {
			t.kind = digits
		}
		return t
	}
	for _, m := range multiCharOperators {
		if strings.HasPrefix(rest, m) {
			t.text = m
			break
		}
	}
	return t
}

func (s *scanner) comment(rest string) {
	text := rest
	if n := strings.IndexAny(rest, "\n\v\f\r\u0085\u2028\u2029"); n >= 0 { // the line terminators of WGSL
		text = rest[:n]
	}
	if note, ok := strings.CutPrefix(text, "//!"); ok {
		s.directives = append(s.directives, token{text: strings.TrimSpace(note), at: s.position()})
	}
	s.at += len(text)
}

// block skips a block comment, which may be nested.
func (s *scanner) block() {
	at, depth := s.position(), 0
	for s.at < len(s.text) {
		rest := s.text[s.at:]
		switch {
		case strings.HasPrefix(rest, "/*"):
			depth++
			s.at += 2
		case strings.HasPrefix(rest, "*/"):
			s.at += 2
			if depth--; depth == 0 {
				return
			}
		default:
			s.at++
			if rest[0] == '\n' {
				s.line, s.begin = s.line+1, s.at
			}
		}
	}
	fail(at, "unterminated block comment")
}
