package written

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
)

// A Kind is the type of a JSON value.
type Kind int

// These are the types of JSON values.
const (
	Null Kind = iota
	Bool
	Number
	String
	List
	Object
)

var kinds = map[jsontext.Kind]Kind{'t': Bool, 'f': Bool, '0': Number, '"': String, '[': List, '{': Object}

// A Value is a JSON value that knows its place in a file. It is for files whose keys are not the
// fields of a struct.
type Value struct {
	Kind  Kind
	Key   string   // the name of an object's member
	Text  string   // the content of a string, or the literal of a number or a Boolean
	Items []*Value // the elements of a list or the members of an object, in the order of the file

	parent *Value
	index  int // in parent.Items
	file   []byte
	at     int // the offset of the key, or of the value if it has none
}

// Parse parses a file that holds exactly one JSON value, as strictly as JSON does.
func Parse(data []byte) (*Value, error) {
	text, err := Text(data)
	if err != nil {
		return nil, err
	}
	d, root := jsontext.NewDecoder(bytes.NewReader(text)), &Value{file: text}
	if err := root.read(d); err != nil {
		return nil, describeJSONError(text, err)
	}
	if end := d.InputOffset(); len(bytes.TrimSpace(text[end:])) > 0 {
		return nil, errorAt(text, nextTokenOffset(text, end), trailingData)
	}
	return root, nil
}

// read reads the value, preceded by its key in an object. The decoder limits the depth.
func (v *Value) read(d *jsontext.Decoder) error {
	v.at = nextTokenOffset(v.file, d.InputOffset())
	token, err := d.ReadToken()
	if err == nil && v.parent != nil && v.parent.Kind == Object {
		v.Key = token.String()
		token, err = d.ReadToken()
	}
	if err != nil {
		return err
	}
	if v.Kind = kinds[token.Kind()]; v.Kind != List && v.Kind != Object {
		v.Text = token.String()
		return nil
	}
	for d.PeekKind() != ']' && d.PeekKind() != '}' {
		item := &Value{parent: v, index: len(v.Items), file: v.file}
		if err := item.read(d); err != nil {
			return err
		}
		v.Items = append(v.Items, item)
	}
	_, err = d.ReadToken()
	return err
}

// Errorf returns an error that wraps ErrText and names the value's line, column and path.
func (v *Value) Errorf(format string, args ...any) error {
	path := v.path()
	if path != "" {
		path += ": "
	}
	return errorAt(v.file, v.at, "%s%w", path, fmt.Errorf(format, args...))
}

func (v *Value) path() string {
	switch {
	case v.parent == nil:
		return ""
	case v.parent.Kind == List:
		return fmt.Sprintf("%s[%d]", v.parent.path(), v.index)
	case v.parent.parent == nil:
		return v.Key
	}
	return v.parent.path() + "." + v.Key
}
