package sweep

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// A Template is a text with placeholders such as {rate}.
//
// Only braces around something that looks like a name are special, so JSON and most source code need no escapes.
// Doubling them, as in {{rate}}, gives the text {rate}.
type Template struct {
	texts  []string // the text before each placeholder, and that after the last
	params []int    // the parameter of each placeholder
}

var (
	braced   = regexp.MustCompile(`(\{+)([^{}\n]*)(\}+)`)
	nameLike = regexp.MustCompile(`^[\pL_][\pL\pN_. -]*$`)
	// These match the habits of other tools: { rate }, {rate:.2f}, {file/}, {rate*2}, and a whole argument {} or {1}.
	formatted  = regexp.MustCompile(`^ *[\pL_][\pL\pN_]*(: ?[<>+]?[0-9.]*[deEfgs])? *$`)
	decorated  = regexp.MustCompile(`^ *([\pL\pN_]+)(?:[:!][^ ,]*| *[-+*/][^,;]*)$`)
	positional = regexp.MustCompile(`^\{+[0-9./#]*\}+$`)
)

// Placeholders returns the names that a text seems to use.
func Placeholders(text string) (names []string) {
	for _, m := range braced.FindAllStringSubmatch(text, -1) {
		if nameLike.MatchString(m[2]) && min(len(m[1]), len(m[3]))%2 == 1 {
			names = append(names, m[2])
		}
	}
	return names
}

// ParseTemplate parses a text whose placeholders must be among names.
func ParseTemplate(text string, names []string) (t Template, err error) {
	var literal strings.Builder
	done := 0
	isPositional := positional.MatchString(text)
	for _, m := range braced.FindAllStringSubmatchIndex(text, -1) {
		from, to := m[4], m[5]
		name := text[from:to]
		if !isPositional && !isPlaceholder(name, names) {
			continue
		}
		pairs := min(from-m[0], m[1]-to)
		removed := (pairs + 1) / 2
		literal.WriteString(text[done : from-removed])
		done = to + removed
		if pairs%2 == 0 {
			literal.WriteString(name)
			continue
		}
		param := slices.Index(names, name)
		if param < 0 {
			return t, unknownPlaceholder(name, names)
		}
		t.params = append(t.params, param)
		t.texts = append(t.texts, literal.String())
		literal.Reset()
	}
	t.texts = append(t.texts, literal.String()+text[done:])
	return t, nil
}

// Uses reports whether the template has a placeholder for the name with that index.
func (t Template) Uses(index int) bool { return slices.Contains(t.params, index) }

func isPlaceholder(text string, names []string) bool {
	simplify := func(s string) string { return strings.ToLower(strings.ReplaceAll(s, " ", "")) }
	simple := simplify(text)
	resembles := func(name string) bool { return simplify(name) == simple }
	if nameLike.MatchString(text) || formatted.MatchString(text) || slices.ContainsFunc(names, resembles) {
		return true
	}
	m := decorated.FindStringSubmatch(text)
	return m != nil && slices.Contains(names, m[1])
}

func unknownPlaceholder(name string, names []string) error {
	known := "--param and --params define parameters"
	if name == FileParam {
		known = "it needs --split files, and a program can open any other chunk as /dev/stdin"
	} else if len(names) > 0 {
		known = "the parameters are {" + phrase.Clip(strings.Join(names, "}, {"), 300) + "}"
	}
	return fmt.Errorf("unknown placeholder {%s}: %s; write {{%[1]s}} for the text itself", phrase.Clip(name, 60), known)
}

// Fill returns the text with the values of the parameters. It does not look for placeholders in them.
func (t Template) Fill(values []string) string {
	var b strings.Builder
	b.Grow(t.size(values))
	for i, text := range t.texts {
		b.WriteString(text)
		if i < len(t.params) {
			b.WriteString(values[t.params[i]])
		}
	}
	return b.String()
}

// size returns the length of the result of Fill.
func (t Template) size(values []string) (n int) {
	for _, text := range t.texts {
		n += len(text)
	}
	for _, param := range t.params {
		n += len(values[param])
	}
	return n
}
