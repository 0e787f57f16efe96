// Package phrase formats values for display, so that job histories, web pages and the CLI show them
// the same way.
package phrase

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Of returns an enum value as words. For example, DEAD_LETTER_REASON_NO_QUORUM becomes "no quorum".
func Of(e protoreflect.Enum) string {
	d, n := e.Descriptor(), e.Number()
	if d.Values().ByNumber(n) == nil {
		return fmt.Sprintf("unknown (%d)", n)
	}
	return strings.ReplaceAll(Name(d, n), "_", " ")
}

// Name returns an enum value as one lower-case word. For example, DEAD_LETTER_REASON_NO_QUORUM
// becomes "no_quorum". It omits the prefix that all values share with the zero value. An unknown
// value is returned as its number.
func Name(d protoreflect.EnumDescriptor, n protoreflect.EnumNumber) string {
	v := d.Values().ByNumber(n)
	if v == nil {
		return fmt.Sprint(n)
	}
	prefix := strings.TrimSuffix(string(d.Values().Get(0).Name()), "UNSPECIFIED")
	return strings.ToLower(strings.TrimPrefix(string(v.Name()), prefix))
}

// Count returns n followed by the noun in the singular or plural: "1 delivery", "2 deliveries".
func Count[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, ok := strings.CutSuffix(noun, "y"); ok && strings.TrimRight(stem, "aeou") == stem {
		return fmt.Sprintf("%d %sies", n, stem)
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Period returns a duration in the largest unit that divides it: "30 days", "90 minutes".
func Period(d time.Duration) string {
	for _, unit := range []struct {
		name   string
		length time.Duration
	}{{"day", 24 * time.Hour}, {"hour", time.Hour}, {"minute", time.Minute}, {"second", time.Second}} {
		if d%unit.length == 0 {
			return Count(int64(d/unit.length), unit.name)
		}
	}
	return Count(d.Milliseconds(), "millisecond")
}
