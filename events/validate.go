package events

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// MaxAppendParts is the maximum number of streams in one atomic append.
const MaxAppendParts = 64

// CheckParts validates an atomic append against the limits that all logs share.
func CheckParts(parts []Batch) error {
	switch {
	case len(parts) == 0:
		return fmt.Errorf("%w: it names no stream", ErrInvalid)
	case len(parts) > MaxAppendParts:
		return fmt.Errorf("%w: %d streams, limit %d", ErrTooLarge, len(parts), MaxAppendParts)
	}
	var size, names, count int
	for i, p := range parts {
		for _, q := range parts[:i] {
			if p.Stream == q.Stream {
				return fmt.Errorf("%w: stream %q appears twice", ErrInvalid, p.Stream)
			}
		}
		n, m, err := checkPart(p.Stream, p.Events)
		if err != nil {
			return err
		}
		size += n
		names += m
		count += len(p.Events)
	}
	return checkSize(count, size, names)
}

// CheckAppend validates an append to one stream against the limits that all logs share. The append
// must have at least one event.
func CheckAppend(stream string, evs []Draft) error {
	if len(evs) == 0 {
		return fmt.Errorf("%w: no events", ErrInvalid)
	}
	size, names, err := checkPart(stream, evs)
	if err != nil {
		return err
	}
	return checkSize(len(evs), size, names)
}

func checkPart(stream string, evs []Draft) (size, names int, err error) {
	if err := CheckStream(stream); err != nil {
		return 0, 0, err
	}
	if len(evs) > 0 && (stream == BaseStream || stream == GapStream) {
		return 0, 0, fmt.Errorf("%w: only a drop of history writes to stream %s", ErrInvalid, stream)
	}
	for i := range evs {
		d := &evs[i]
		if d.ID == (ID{}) {
			return 0, 0, fmt.Errorf("%w: event without an id", ErrInvalid)
		}
		if err := checkName("type", d.Type, MaxTypeName); err != nil {
			return 0, 0, err
		}
		size += d.Size()
		names += len(stream) + len(d.Type)
	}
	return size, names, nil
}

// Size returns the number of bytes that d counts towards MaxAppendBytes. As in EventStoreDB, these are
// its data, its metadata, and its type in UTF-16.
func (d *Draft) Size() int {
	size := len(d.Data) + len(d.Meta)
	for _, r := range d.Type {
		size += 2 * utf16.RuneLen(r)
	}
	return size
}

func checkSize(count, size, names int) error {
	switch {
	case count > MaxAppendEvents:
		return fmt.Errorf("%w: %d events, limit %d", ErrTooLarge, count, MaxAppendEvents)
	case names > MaxAppendNames:
		return fmt.Errorf("%w: %d bytes of stream and type names, limit %d", ErrTooLarge, names, MaxAppendNames)
	case size > MaxAppendBytes:
		return fmt.Errorf("%w: %d bytes of data, metadata and event types, limit %d", ErrTooLarge, size, MaxAppendBytes)
	}
	return nil
}

// CheckStream returns an error unless name is a valid stream name.
func CheckStream(name string) error { return checkName("stream", name, MaxStreamName) }

func checkName(kind, name string, limit int) error {
	switch {
	case name == "":
		return fmt.Errorf("%w: empty %s name", ErrInvalid, kind)
	case len(name) > limit:
		return fmt.Errorf("%w: %s name of %d bytes, limit %d", ErrInvalid, kind, len(name), limit)
	case printableASCII(name):
	case !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
		return fmt.Errorf("%w: %s name %q contains a control character or invalid UTF-8", ErrInvalid, kind, name)
	}
	return nil
}

func printableASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// Match reports whether an event with the given stream and type passes the filter.
func (f *Filter) Match(stream, typ string) bool {
	if len(f.Streams) == 0 && len(f.Types) == 0 {
		return !strings.HasPrefix(typ, "$")
	}
	return hasPrefix(stream, f.Streams) && hasPrefix(typ, f.Types)
}

// hasPrefix reports whether s has one of the prefixes. An empty list matches every string.
func hasPrefix(s string, prefixes []string) bool {
	for _, p := range prefixes {
		if strings.HasPrefix(s, p) {
			return true
		}
	}
	return len(prefixes) == 0
}
