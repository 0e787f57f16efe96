package textmodel

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/dlclark/regexp2/v2"
)

// A pattern is a literal string or a regular expression. The library uses Go's regular
// expressions, which lack the look-ahead in the patterns of GPT-2 and its successors.
type pattern struct {
	literal    string
	expression *regexp2.Regexp
}

// portableSyntax matches the regular expressions that mean the same to regexp2 and to Oniguruma,
// which the reference uses. It excludes anchors, \w, scripts, nested classes and possessive
// quantifiers.
var portableSyntax = sync.OnceValue(func() *regexp.Regexp {
	const (
		escape     = `\\[sSdrnt[:punct:] ]|\\p\{[LMNPSZ][a-z]?\}`
		class      = `\[(?:` + escape + `|&?[^\\\[\]&]|&\\[[:punct:]])+\]`
		atom       = escape + `|` + class + `|[^\\\[\](){}^$.*+?|]|\)`
		quantifier = `[*+?]\??|\{\d+(?:,\d*)?\}`
	)
	return regexp.MustCompile(`^(?:(?:` + atom + `)(?:` + quantifier + `)?|\((?:\?(?:i?:|[=!]))?|\|)+$`)
})

func (p *pattern) UnmarshalJSON(data []byte) (err error) {
	var o struct{ String, Regex string }
	if err := json.Unmarshal(data, &o); err != nil {
		return err
	}
	if p.literal = o.String; o.String != "" {
		return nil
	}
	if !portableSyntax().MatchString(o.Regex) {
		return fmt.Errorf("the syntax of the regular expression %q has not been compared with the reference", o.Regex)
	}
	p.expression, err = regexp2.Compile(o.Regex)
	return err
}

// A span is a range of bytes that either is one match of a pattern or lies between matches.
type span struct {
	start, end int
	match      bool
}

// spanList collects the spans of a text from left to right.
type spanList []span

// addMatch appends a match and the gap before it.
func (l *spanList) addMatch(start, end int) {
	l.fillTo(start)
	*l = append(*l, span{start, end, true})
}

// fillTo appends the gap, if any, between the last span and end.
func (l *spanList) fillTo(end int) {
	start := 0
	if len(*l) > 0 {
		start = (*l)[len(*l)-1].end
	}
	if start < end {
		*l = append(*l, span{start, end, false})
	}
}

// spans divides s into the pattern's matches and the gaps between them.
func (p *pattern) spans(s string) (spans spanList, err error) {
	switch {
	case p.expression != nil:
		matches, err := p.expression.FindAllStringIndex(s, -1)
		if err != nil {
			return nil, err
		}
		for _, m := range matches {
			if m[0] == m[1] {
				return nil, fmt.Errorf("the tokenizer's regular expression %q matches the empty string, which is not supported", p.expression)
			}
			spans.addMatch(m[0], m[1])
		}
	case p.literal != "":
		for at := 0; ; {
			i := strings.Index(s[at:], p.literal)
			if i < 0 {
				break
			}
			spans.addMatch(at+i, at+i+len(p.literal))
			at += i + len(p.literal)
		}
	default:
		return nil, errors.New("a component of the tokenizer has no pattern")
	}
	spans.fillTo(len(s))
	return spans, nil
}

// characterSpans is like [pattern.spans] for a pattern that matches single characters.
func characterSpans(s string, matches func(rune) bool) (spans spanList) {
	for i, r := range s {
		if matches(r) {
			_, size := utf8.DecodeRuneInString(s[i:])
			spans.addMatch(i, i+size)
		}
	}
	spans.fillTo(len(s))
	return spans
}

// A behavior says what becomes of the matches at which a text is split.
type behavior string

const (
	removed            behavior = "Removed"
	isolated           behavior = "Isolated"
	contiguous         behavior = "Contiguous"
	mergedWithPrevious behavior = "MergedWithPrevious"
	mergedWithNext     behavior = "MergedWithNext"
)

func (b *behavior) UnmarshalText(text []byte) error {
	switch *b = behavior(text); *b {
	case removed, isolated, contiguous, mergedWithPrevious, mergedWithNext:
		return nil
	}
	return fmt.Errorf("unknown behavior %q", text)
}

// split returns the words of s, given its spans.
func (b behavior) split(s string, spans spanList) (words []string) {
	start := 0
	for i, x := range spans {
		if i+1 < len(spans) && b.joins(x.match, spans[i+1].match) {
			continue
		}
		if b != removed || !x.match {
			words = append(words, s[start:x.end])
		}
		start = x.end
	}
	return words
}

// joins reports whether two adjacent spans belong to one word, given whether each is a match.
func (b behavior) joins(left, right bool) bool {
	return b == contiguous && left == right || b == mergedWithPrevious && !left && right || b == mergedWithNext && left && !right
}
