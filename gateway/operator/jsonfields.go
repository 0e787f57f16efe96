package operator

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// checkJSON refuses what protojson would drop without a word, or would spend memory on before it is refused: fields and
// values that the schema does not have, and more elements than the bounds allow. It decodes nothing. Whether values are
// well-formed is left to protojson.
func checkJSON(data []byte, m protoreflect.MessageDescriptor) error {
	return jsonReader{jsontext.NewDecoder(bytes.NewBuffer(data))}.message(m)
}

type jsonReader struct{ *jsontext.Decoder }

func (r jsonReader) message(m protoreflect.MessageDescriptor) error {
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
	if !f.IsList() || r.PeekKind() != '[' {
		return r.value(f)
	}
	if _, err := r.ReadToken(); err != nil {
		return err
	}
	limit := repeatedLimits[f.FullName()]
	for n := 0; r.PeekKind() != ']'; n++ {
		if n == limit {
			return invalidField(strings.TrimSuffix(r.path(), fmt.Sprintf("[%d]", n-1)), fmt.Sprintf("at most %d of them", limit))
		}
		if err := r.value(f); err != nil {
			return err
		}
	}
	_, err := r.ReadToken()
	return err
}

func (r jsonReader) value(f protoreflect.FieldDescriptor) error {
	if f.IsMap() { // no request has one; a test looks
		return r.errorAtPath("is not taken as JSON")
	}
	if f.Message() != nil {
		return r.message(f.Message())
	}
	if f.Enum() == nil {
		return r.scalar()
	}
	return r.enum(f.Enum())
}

// single skips a value that holds no others.
func (r jsonReader) scalar() error {
	if k := r.PeekKind(); k == '{' || k == '[' {
		return r.errorAtPath("is a single value, not an object or a list")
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

// place is the name of what was read last.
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

// fieldNamed finds a field by either of the names that protojson takes.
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

// maxWord bounds what is quoted of a request, and looked for.
const maxWord = 64

func quoted(s string) string { return strconv.QuoteToASCII(phrase.ClipBytes(s, maxWord)) }

// plainName leaves a name as it is, unless it could be taken for something else.
func quoteIfNeeded(s string) string {
	odd := func(c rune) bool {
		return !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '-')
	}
	if s == "" || len(s) > maxWord || strings.ContainsFunc(s, odd) {
		return quoted(s)
	}
	return s
}

// meant proposes the name that was probably meant; nothing when none is near.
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

// bare is a name without what spellings differ in.
func normalizeName(s string) string {
	return strings.ToLower(strings.NewReplacer("-", "", "_", "", " ", "").Replace(s))
}

// editDistance is Levenshtein's: how many letters to add, drop or change.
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
