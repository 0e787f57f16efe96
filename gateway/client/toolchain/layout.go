package toolchain

import (
	"regexp"
	"strconv"
	"strings"
)

// A layout is the size and the alignment of a type of LLVM in wasm64, in bytes.
type layout struct{ size, align uint64 }

// maxTypeDepth bounds the nesting of a type, which a malformed listing could make endless.
const maxTypeDepth = 500

var (
	typeDefinition = regexp.MustCompile(`(?m)^(%(?:"[^"\n]*"|\S+)) = type (.*)$`)
	// The groups are the number of an array's or a vector's elements, the bits of an integer, and a name.
	typeStart   = regexp.MustCompile(`^(?:[\[<](\d+) x |<?\{ ?|i(\d+)|(%"[^"]*"|%?[-\w$.]+))`)
	scalarBytes = map[string]uint64{"half": 2, "bfloat": 2, "float": 4, "double": 8, "ptr": 8, "fp128": 16}
)

// layouts knows the named types of a listing.
type layouts struct {
	definitions map[string]string
	known       map[string]layout
}

func newLayouts(listing string) layouts {
	l := layouts{definitions: map[string]string{}, known: map[string]layout{}}
	for _, m := range typeDefinition.FindAllStringSubmatch(listing, -1) {
		l.definitions[m[1]] = m[2]
	}
	return l
}

// sizeOf returns the size of the type with which a text begins.
func (l layouts) sizeOf(text string) (uint64, bool) {
	found, _, ok := l.cut(text, 0)
	return found.size, ok
}

// cut returns the layout of the type with which a text begins, and the rest of the text.
func (l layouts) cut(text string, depth int) (_ layout, rest string, ok bool) {
	m := typeStart.FindStringSubmatch(text)
	if m == nil || depth > maxTypeDepth {
		return layout{}, "", false
	}
	rest = text[len(m[0]):]
	number, _ := strconv.ParseUint(m[1]+m[2], 10, 64)
	switch {
	case m[1] != "":
		element, rest, ok := l.cut(rest, depth+1)
		if text[0] == '<' {
			return alignedToSize(number*element.size, 1<<32), strings.TrimPrefix(rest, ">"), ok
		}
		return layout{size: number * element.size, align: element.align}, strings.TrimPrefix(rest, "]"), ok
	case m[2] != "":
		return alignedToSize((number+7)/8, 8), rest, true
	case m[3] != "":
		found, ok := l.named(m[3], depth)
		return found, rest, ok
	}
	return l.cutFields(rest, text[0] == '<', depth)
}

func (l layouts) named(name string, depth int) (layout, bool) {
	if size, ok := scalarBytes[name]; ok {
		return layout{size: size, align: size}, true
	}
	if found, ok := l.known[name]; ok {
		return found, true
	}
	found, _, ok := l.cut(l.definitions[name], depth+1)
	if ok {
		l.known[name] = found
	}
	return found, ok
}

// cutFields is like cut for the text after a structure's opening brace.
func (l layouts) cutFields(text string, packed bool, depth int) (_ layout, rest string, ok bool) {
	whole := layout{align: 1}
	for !strings.HasPrefix(text, "}") {
		field, after, ok := l.cut(text, depth+1)
		if !ok {
			return layout{}, "", false
		}
		if packed {
			field.align = 1
		}
		whole.size = roundUp(whole.size, field.align) + field.size
		whole.align = max(whole.align, field.align)
		text = strings.TrimLeft(after, ", ")
	}
	whole.size = roundUp(whole.size, whole.align)
	if packed {
		return whole, strings.TrimPrefix(text, "}>"), true
	}
	return whole, text[1:], true
}

// alignedToSize returns the layout of an integer or a vector, whose alignment is the next power of two up to a limit.
func alignedToSize(size, limit uint64) layout {
	align := uint64(1)
	for align < min(size, limit) {
		align *= 2
	}
	return layout{size: roundUp(size, align), align: align}
}

func roundUp(n, unit uint64) uint64 { return (n + unit - 1) / unit * unit }
