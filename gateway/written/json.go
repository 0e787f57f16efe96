package written

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// JSON reads the one value that a text holds. It refuses fields that are unknown or there twice, values of another type,
// and whatever stands behind the value. Fields are found whatever their case.
func JSON(data []byte, to any) error {
	text, err := Text(data)
	if err != nil {
		return err
	}
	if bytes.Equal(bytes.TrimSpace(text), []byte("null")) {
		return fmt.Errorf("%w: it holds nothing but null", ErrText)
	}
	return describeJSONError(text, json.Unmarshal(text, to, json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true)))
}

// Field is a value in an object, as it is written, and the line of its name.
type Field struct {
	Line  int
	Value []byte
}

// Fields takes one object apart, and leaves it to the caller to know the fields. It is as strict as JSON.
func Fields(data []byte) (map[string]Field, error) {
	text, err := Text(data)
	if err != nil {
		return nil, err
	}
	d := jsontext.NewDecoder(bytes.NewReader(text))
	if kind := d.PeekKind(); kind != '{' && kind != 0 {
		return nil, errorAt(text, nextTokenOffset(text, 0), "want an object")
	}
	if _, err := d.ReadToken(); err != nil {
		return nil, describeJSONError(text, err)
	}
	fields := map[string]Field{}
	for d.PeekKind() != '}' {
		token, err := d.ReadToken()
		if err != nil {
			return nil, describeJSONError(text, err)
		}
		name, line := token.String(), 1+bytes.Count(text[:d.InputOffset()], []byte("\n"))
		value, err := d.ReadValue()
		if err != nil {
			return nil, describeJSONError(text, err)
		}
		fields[name] = Field{line, bytes.Clone(value)}
	}
	if _, err := d.ReadToken(); err != nil {
		return nil, describeJSONError(text, err)
	}
	if end := d.InputOffset(); len(bytes.TrimSpace(text[end:])) > 0 {
		return nil, errorAt(text, nextTokenOffset(text, end), trailingData)
	}
	return fields, nil
}

const trailingData = "there is more behind the value"

// refusal says in plain words what is wrong with a text, and where.
func describeJSONError(text []byte, err error) error {
	if err == nil {
		return nil
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return fmt.Errorf("%w: it is empty", ErrText)
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		at := nextTokenOffset(text, syntax.ByteOffset)
		switch {
		case errors.Is(syntax.Err, jsontext.ErrDuplicateName):
			return errorAt(text, at, "field %q is there twice", syntax.JSONPointer.LastToken())
		case strings.Contains(syntax.Err.Error(), "after top-level value"):
			return errorAt(text, at, trailingData)
		}
		return errorAt(text, at, "%w", syntax.Err)
	}
	semantic, ok := errors.AsType[*json.SemanticError](err)
	if !ok {
		return fmt.Errorf("%w: %w", ErrText, err)
	}
	at := nextTokenOffset(text, semantic.ByteOffset)
	switch {
	case errors.Is(semantic.Err, json.ErrUnknownName):
		return errorAt(text, at, "unknown field %q", semantic.JSONPointer.LastToken())
	case semantic.Err != nil && !errors.Is(semantic.Err, strconv.ErrSyntax):
		return errorAt(text, at, "%s%w", fieldPrefix(semantic.JSONPointer), semantic.Err)
	}
	return errorAt(text, at, "%swant %s", fieldPrefix(semantic.JSONPointer), jsonTypeName(semantic.GoType))
}

// start passes over the blanks, colon or comma between the end of the last token and the one that is meant.
func nextTokenOffset(text []byte, offset int64) int {
	at := min(int(offset), len(text))
	return at + len(text[at:]) - len(bytes.TrimLeft(text[at:], " \t\r\n,:"))
}

func fieldPrefix(at jsontext.Pointer) string {
	if at == "" {
		return ""
	}
	return strings.ReplaceAll(strings.TrimPrefix(string(at), "/"), "/", ".") + ": "
}

// kind is what a Go type wants, in JSON's words.
func jsonTypeName(t reflect.Type) string {
	if t == nil {
		return "another type"
	}
	switch t.Kind() {
	case reflect.String:
		return "a text"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice, reflect.Array:
		return "a list"
	case reflect.Struct, reflect.Map:
		return "an object"
	case reflect.Float32, reflect.Float64:
		return "a number"
	}
	return "a whole number"
}

// place is how protojson begins its errors.
var protojsonPrefix = regexp.MustCompile(`^(?:proto:[ \x{a0}]+)?(?:syntax error )?(?:\(line (\d+):(\d+)\): )?`)

// Message reads a message in protobuf's JSON form, as strictly as JSON does.
func Message(data []byte, to proto.Message) error {
	text, err := Text(data)
	if err != nil {
		return err
	}
	if err := protojson.Unmarshal(text, to); err != nil {
		why := err.Error()
		at := protojsonPrefix.FindStringSubmatch(why)
		if why = strings.TrimSpace(why[len(at[0]):]); at[1] == "" {
			return fmt.Errorf("%w: %s", ErrText, why)
		}
		return fmt.Errorf("%w: line %s, column %s: %s", ErrText, at[1], at[2], why)
	}
	return nil
}

// Missing names the fields that a message's JSON form leaves out, but for those with a name that may be left out. Where zero
// switches something off, that must not happen by a field that is not there. The text is one that Message reads.
func Missing(data []byte, m protoreflect.MessageDescriptor, optional ...protoreflect.Name) ([]string, error) {
	var fields map[string]any
	if err := JSON(data, &fields); err != nil {
		return nil, err
	}
	isOptional := map[protoreflect.Name]bool{}
	for _, name := range optional {
		isOptional[name] = true
	}
	return missing(fields, m, isOptional, ""), nil
}

func missing(has map[string]any, m protoreflect.MessageDescriptor, optional map[protoreflect.Name]bool, prefix string) (names []string) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		value := has[string(f.Name())]
		if value == nil {
			value = has[f.JSONName()]
		}
		name := prefix + string(f.Name())
		switch value := value.(type) {
		case nil:
			if !optional[f.Name()] {
				names = append(names, name)
			}
		case map[string]any:
			names = append(names, missing(value, f.Message(), optional, name+".")...)
		case []any:
			for n, item := range value {
				if item, ok := item.(map[string]any); ok {
					names = append(names, missing(item, f.Message(), optional, fmt.Sprintf("%s[%d].", name, n))...)
				}
			}
		}
	}
	return names
}
