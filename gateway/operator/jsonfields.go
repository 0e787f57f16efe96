package operator

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// checkJSON rejects unknown fields and enum values, with their path, and lists that exceed
// repeatedLimits. It only scans the tokens, so an oversized request is rejected before decoding
// spends memory on it. Checking that values are well-formed is left to protojson.
func checkJSON(data []byte, m protoreflect.MessageDescriptor) error {
	return jsonReader{jsontext.NewDecoder(bytes.NewBuffer(data))}.message(m)
}

type jsonReader struct{ *jsontext.Decoder }

func (r jsonReader) message(m protoreflect.MessageDescriptor) error {
	if r.PeekKind() == '[' {
		return r.errorAtPath("must be an object, not a list")
	}
	if r.PeekKind() != '{' {
		return r.scalar()
	}
	if _, err := r.ReadToken(); err != nil {
		return err
	}
	for r.PeekKind() == '"' {
		name, err := r.ReadToken()
		if err != nil {
			return err
		}
		f := fieldNamed(m, name.String())
		if f == nil {
			return r.errorAtPath("unknown field" + suggestName(name.String(), fieldNames(m)))
		}
		if err := r.field(f); err != nil {
			return err
		}
	}
	_, err := r.ReadToken()
	return err
}

func (r jsonReader) field(f protoreflect.FieldDescriptor) error {
	if f.IsList() && r.PeekKind() == '{' {
		return r.errorAtPath("must be a list, not an object")
	}
	if !f.IsList() || r.PeekKind() != '[' {
		return r.value(f)
	}
	if _, err := r.ReadToken(); err != nil {
		return err
	}
	limit := repeatedLimits[f.FullName()]
	for n := 0; r.PeekKind() != ']'; n++ {
		if n == limit {
			return invalidField(strings.TrimSuffix(r.path(), fmt.Sprintf("[%d]", n-1)), fmt.Sprintf("must have at most %d entries", limit))
		}
		if err := r.value(f); err != nil {
			return err
		}
	}
	_, err := r.ReadToken()
	return err
}

func (r jsonReader) value(f protoreflect.FieldDescriptor) error {
	if f.IsMap() { // A test verifies that no request has a map.
		return r.errorAtPath("map fields are not supported in JSON")
	}
	if f.Message() != nil {
		return r.message(f.Message())
	}
	if f.Enum() == nil {
		return r.scalar()
	}
	return r.enum(f.Enum())
}

// scalar skips a value that must not be an object or an array.
func (r jsonReader) scalar() error {
	if k := r.PeekKind(); k == '{' || k == '[' {
		return r.errorAtPath("must be a single value, not an object or a list")
	}
	return r.SkipValue()
}

func (r jsonReader) enum(e protoreflect.EnumDescriptor) error {
	k := r.PeekKind()
	if k != '"' && k != '0' {
		return r.scalar()
	}
	token, err := r.ReadToken()
	if err != nil {
		return err
	}
	values := e.Values()
	if k == '0' {
		n, err := strconv.ParseFloat(token.String(), 64)
		if err != nil || n != math.Trunc(n) || math.Abs(n) > math.MaxInt32 || values.ByNumber(protoreflect.EnumNumber(n)) == nil {
			return r.errorAtPath("unknown value " + quoted(token.String()))
		}
		return nil
	}
	if values.ByName(protoreflect.Name(token.String())) != nil {
		return nil
	}
	names := make([]string, values.Len())
	for i := range names {
		names[i] = string(values.Get(i).Name())
	}
	return r.errorAtPath("unknown value " + quoted(token.String()) + suggestName(token.String(), names))
}

func (r jsonReader) errorAtPath(why string) error { return invalidField(r.path(), why) }

// path returns the field path of the last token read, such as "jobs[1].spec".
func (r jsonReader) path() string {
	var path strings.Builder
	depth := 0
	for part := range r.StackPointer().Tokens() {
		depth++
		switch kind, _ := r.StackIndex(depth); {
		case kind == '[':
			path.WriteString("[" + part + "]")
		case path.Len() > 0:
			path.WriteString("." + quoteIfNeeded(part))
		default:
			path.WriteString(quoteIfNeeded(part))
		}
	}
	return cmp.Or(path.String(), "request")
}

// fieldNamed finds a field by its JSON name or its protobuf name. protojson accepts both.
func fieldNamed(m protoreflect.MessageDescriptor, name string) protoreflect.FieldDescriptor {
	if f := m.Fields().ByJSONName(name); f != nil {
		return f
	}
	return m.Fields().ByTextName(name)
}

func fieldNames(m protoreflect.MessageDescriptor) []string {
	names := make([]string, m.Fields().Len())
	for i := range names {
		names[i] = m.Fields().Get(i).TextName()
	}
	return names
}

// maxWord is the maximum length, in bytes, of request text that is quoted in an error or used to
// suggest a name.
const maxWord = 64

func quoted(s string) string { return strconv.QuoteToASCII(phrase.ClipBytes(s, maxWord)) }

// quoteIfNeeded quotes a name that is empty, too long, or has characters other than letters,
// digits, '_' and '-'.
func quoteIfNeeded(s string) string {
	odd := func(c rune) bool {
		return !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '-')
	}
	if s == "" || len(s) > maxWord || strings.ContainsFunc(s, odd) {
		return quoted(s)
	}
	return s
}

// suggestName returns a "did you mean" suffix with the name closest to word, or "" if no name is
// close.
func suggestName(word string, names []string) string {
	if len(word) > maxWord || len(names) == 0 {
		return ""
	}
	distance := func(name string) int { return editDistance(normalizeName(word), normalizeName(name)) }
	best := slices.MinFunc(names, func(a, b string) int { return cmp.Compare(distance(a), distance(b)) })
	if distance(best) > 2 || distance(best) >= len(normalizeName(best))/2 && normalizeName(best) != normalizeName(word) {
		return ""
	}
	return "; did you mean " + best + "?"
}

// normalizeName lowers the case of a name and removes its separators.
func normalizeName(s string) string {
	return strings.ToLower(strings.NewReplacer("-", "", "_", "", " ", "").Replace(s))
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		last := row[0]
		row[0] = i + 1
		for j := range len(b) {
			next := last
			if a[i] != b[j] {
				next = min(last, row[j], row[j+1]) + 1
			}
			last, row[j+1] = row[j+1], next
		}
	}
	return row[len(b)]
}
