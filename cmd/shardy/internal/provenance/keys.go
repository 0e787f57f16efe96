package provenance

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"
)

// maxKeys limits an object, because the decoder keeps its keys in memory to find duplicates.
const maxKeys = 256

// hasExactKeys reports whether all readers of JSON find the same fields in a statement. encoding/json merges duplicate
// keys and ignores their case, and other readers do not.
func hasExactKeys(data []byte) bool {
	known := keysOf(reflect.TypeFor[Statement]())
	d := jsontext.NewDecoder(bytes.NewBuffer(data)) // It refuses duplicates.
	for {
		token, err := d.ReadToken()
		if err != nil {
			return errors.Is(err, io.EOF)
		}
		kind, tokens := d.StackIndex(d.StackDepth())
		if kind != '{' || tokens%2 == 0 { // Keys and values alternate.
			continue
		}
		key := token.String()
		otherCase := func(k string) bool { return k != key && strings.EqualFold(k, key) }
		if tokens > 2*maxKeys || slices.ContainsFunc(known, otherCase) {
			return false
		}
	}
}

// keysOf returns the JSON keys of a type, at all depths.
func keysOf(t reflect.Type) (keys []string) {
	if t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for field := range t.Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		keys = slices.Concat(keys, []string{key}, keysOf(field.Type))
	}
	return keys
}
