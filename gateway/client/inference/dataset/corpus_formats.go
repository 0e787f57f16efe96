package dataset

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// maxTextBytes limits a line or a cell of a corpus. Tokenising it takes many times as much memory.
const maxTextBytes = 8 << 20

// check returns an error if the record is too long or not in UTF-8.
func (r *textRecord) check() error {
	for _, text := range append([]string{r.id}, r.texts...) {
		if len(text) > maxTextBytes {
			return fmt.Errorf("line %d is longer than %d MiB: put each text on a line of its own",
				r.line, maxTextBytes>>20)
		}
		if !utf8.ValidString(text) {
			return fmt.Errorf("line %d is not valid UTF-8: save the file as UTF-8", r.line)
		}
	}
	return nil
}

// readLines reads one text per line. An empty line is a text too, so that the number of a result
// is that of its line.
func (c *Corpus) readLines(at position) textReader {
	lines := bufio.NewReader(c.in.from(at.offset))
	return func() (textRecord, error) {
		var line, part []byte
		err := bufio.ErrBufferFull
		for errors.Is(err, bufio.ErrBufferFull) {
			part, err = lines.ReadSlice('\n')
			at.offset += int64(len(part))
			if len(line) <= maxTextBytes+len("\r\n") { // The rest of a line that is too long is discarded.
				line = append(line, part...)
			}
		}
		if err != nil && (len(line) == 0 || !errors.Is(err, io.EOF)) {
			return textRecord{}, err
		}
		at.lines++
		text := strings.TrimSuffix(strings.TrimSuffix(string(line), "\n"), "\r")
		r := textRecord{texts: []string{text}, line: at.lines, end: at}
		r.broken = r.check()
		return r, nil
	}
}

// openDocuments prepares to read one JSON document per line. It skips blank lines.
func (c *Corpus) openDocuments(o TableOptions) {
	names := []string{"text"}
	if len(o.Columns) > 0 {
		names = o.Columns
	}
	c.Texts = len(names)
	c.idColumn = o.IDColumn
	c.readFrom = func(at position) textReader {
		next := c.readLines(at)
		return func() (textRecord, error) {
			r, err := next()
			for err == nil && r.broken == nil && strings.TrimSpace(r.texts[0]) == "" {
				r, err = next()
			}
			if err == nil && r.broken == nil {
				r.broken = c.decodeDocument(&r, names)
			}
			return r, err
		}
	}
}

// decodeDocument replaces the text of r, which is a JSON object, with the named fields.
func (c *Corpus) decodeDocument(r *textRecord, names []string) error {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(r.texts[0]), &fields); err != nil {
		if strings.Contains(err.Error(), "exceeded max depth") { // Package json has no type for this error.
			return fmt.Errorf("line %d is nested too deeply: remove the fields with more than 10,000 levels", r.line)
		}
		return fmt.Errorf("line %d is not a JSON object: put one object on each line", r.line)
	}
	missing := func(kind, name, flag string) error {
		return fmt.Errorf("line %d has no %s in a field %s; its fields are %s: choose one with %s",
			r.line, kind, quote(name), listNames(slices.Sorted(maps.Keys(fields))), flag)
	}
	r.texts = make([]string, len(names))
	for i, name := range names {
		if raw := fields[name]; string(raw) == "null" || json.Unmarshal(raw, &r.texts[i]) != nil {
			return missing("string", name, "--columns")
		}
	}
	if c.idColumn == "" {
		return nil
	}
	var number json.Number
	raw := fields[c.idColumn]
	if string(raw) == "null" || json.Unmarshal(raw, &r.id) != nil && json.Unmarshal(raw, &number) != nil {
		return missing("string or number", c.idColumn, "--id-column")
	}
	r.id += string(number)
	return nil
}
