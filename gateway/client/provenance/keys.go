package provenance

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"io"
	"reflect"
	"strings"
)

// maxKeys limits an object, because the decoder keeps its keys in memory to find duplicates.
const maxKeys = 256

// hasExactKeys reports whether all readers of JSON find the same fields of a T. encoding/json merges duplicate keys and
// ignores their case, and other readers do not. The value of an unknown field, such as an annotation, may have any keys.
func hasExactKeys[T any](data []byte) bool {
	d := jsontext.NewDecoder(bytes.NewBuffer(data))      // It refuses duplicates.
	expected := []fields{fieldsOf(reflect.TypeFor[T]())} // by depth, for the next value there
	for {
		token, err := d.ReadToken()
		if err != nil {
			return errors.Is(err, io.EOF)
		}
		depth := d.StackDepth()
		if token.Kind() == '{' || token.Kind() == '[' {
			expected = append(expected[:depth], expected[depth-1])
		}
		kind, tokens := d.StackIndex(depth)
		if kind != '{' || tokens%2 == 0 { // Keys and values alternate.
			continue
		}
		key := token.String()
		if tokens > 2*maxKeys || expected[depth-1].hasInOtherCase(key) {
			return false
		}
		expected[depth] = expected[depth-1][key]
	}
}

// fields maps the JSON keys of a struct, or of a list's elements, to those of their values.
type fields map[string]fields

func fieldsOf(t reflect.Type) fields {
	if t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	all := fields{}
	for field := range t.Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		all[key] = fieldsOf(field.Type)
	}
	return all
}

func (f fields) hasInOtherCase(key string) bool {
	for known := range f {
		if known != key && strings.EqualFold(known, key) {
			return true
		}
	}
	return false
}
