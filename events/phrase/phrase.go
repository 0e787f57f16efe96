// Package phrase says values of facts to people, the same way in stories, on pages and in terminals.
package phrase

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Of is an enum's value in words: DEAD_LETTER_REASON_NO_QUORUM as "no quorum".
func Of(e protoreflect.Enum) string {
	d, n := e.Descriptor(), e.Number()
	if d.Values().ByNumber(n) == nil {
		return fmt.Sprintf("unknown (%d)", n)
	}
	return strings.ReplaceAll(Name(d, n), "_", " ")
}

// Name is an enum's value in one word: DEAD_LETTER_REASON_NO_QUORUM as "no_quorum". It leaves out the prefix that every
// value shares with the zero value; an unknown value is its number.
func Name(d protoreflect.EnumDescriptor, n protoreflect.EnumNumber) string {
	v := d.Values().ByNumber(n)
	if v == nil {
		return fmt.Sprint(n)
	}
	prefix := strings.TrimSuffix(string(d.Values().Get(0).Name()), "UNSPECIFIED")
	return strings.ToLower(strings.TrimPrefix(string(v.Name()), prefix))
}

// Count says how many there are of what has this name: "1 delivery", "2 deliveries".
func Count[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, ok := strings.CutSuffix(noun, "y"); ok {
		return fmt.Sprintf("%d %sies", n, stem)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
