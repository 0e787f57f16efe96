package written

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// JSON decodes a file that holds exactly one JSON value. It rejects unknown and duplicate fields,
// values of the wrong type, and trailing data. Field names are matched case-insensitively.
func JSON(data []byte, to any) error {
	text, err := Text(data)
	if err != nil {
		return err
	}
	if bytes.Equal(bytes.TrimSpace(text), []byte("null")) {
		return fmt.Errorf("%w: the only content is null", ErrText)
	}
	return describeJSONError(text, json.Unmarshal(text, to, json.RejectUnknownMembers(true), json.MatchCaseInsensitiveNames(true)))
}

// Field is the raw value of an object's field and the line number of the field's name.
type Field struct {
	Line  int
	Value []byte
}

// Fields splits a JSON object into its fields, and leaves checking their names to the caller.
// Otherwise it is as strict as JSON.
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
	line := 1
	counted := int64(0) // the offset up to which lines have been counted
	for d.PeekKind() != '}' {
		token, err := d.ReadToken()
		if err != nil {
			return nil, describeJSONError(text, err)
		}
		name := token.String()
		line += bytes.Count(text[counted:d.InputOffset()], []byte("\n"))
		counted = d.InputOffset()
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

const trailingData = "unexpected data after the JSON value"

// describeJSONError converts a decoding error into a plain description with a line and column.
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
			return errorAt(text, at, "duplicate field %q", syntax.JSONPointer.LastToken())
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

// nextTokenOffset returns the offset of the next token at or after offset, skipping white space,
// colons and commas.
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

// jsonTypeName describes the JSON value that a Go type requires.
func jsonTypeName(t reflect.Type) string {
	if t == nil {
		return "another type"
	}
	switch t.Kind() {
	case reflect.String:
		return "a string"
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

// protojsonPrefix matches the prefix of protojson's errors, and captures the line and column.
var protojsonPrefix = regexp.MustCompile(`^(?:proto:[ \x{a0}]+)?(?:syntax error )?(?:\(line (\d+):(\d+)\): )?`)

// Message decodes a protobuf message from its JSON form, as strictly as JSON does.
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

// Missing returns the paths of the fields that a message's JSON form omits, except for fields with
// one of the optional names. Callers use it where a zero value disables a feature, so that an
// omission cannot disable it by accident. data must be accepted by Message.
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
