package tasktable

import (
	"bufio"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"io"
	"path/filepath"
	"strings"
	"unicode/utf8"
)

// A Format is the format of a table, and its usual extension.
type Format string

// These are the formats.
const (
	CSV       Format = "csv"
	TSV       Format = "tsv"
	JSONLines Format = "jsonl"
)

// FormatOf returns the format that a file's extension stands for, or "".
func FormatOf(name string) Format {
	formats := map[string]Format{".csv": CSV, ".tsv": TSV, ".jsonl": JSONLines, ".ndjson": JSONLines}
	return formats[strings.ToLower(filepath.Ext(name))]
}

// BinaryPrefix begins a cell that holds bytes in base64.
const BinaryPrefix = "data:;base64,"

var null = cell{text: "null", isJSON: true}

func isText(s string) bool { return utf8.ValidString(s) && !strings.Contains(s, "\x00") }

// An encoder writes rows. Its buffer remembers the first error.
type encoder struct {
	buffer  *bufio.Writer
	csv     *csv.Writer // nil for JSON Lines
	plain   bool        // see Table.PlainCells
	names   []string
	summary *Summary
}

func newEncoder(to io.Writer, t Table, names []string, summary *Summary) *encoder {
	e := &encoder{buffer: bufio.NewWriterSize(to, 64<<10), plain: t.PlainCells, summary: summary}
	escape := jsonString
	if t.Format != JSONLines {
		e.csv = csv.NewWriter(e.buffer)
		escape = e.textCell
	}
	if t.Format == TSV {
		e.csv.Comma = '\t'
	}
	for _, name := range names {
		e.names = append(e.names, escape(name))
	}
	if e.csv != nil {
		_ = e.csv.Write(e.names)
	}
	return e
}

func (e *encoder) textCell(text string) string {
	if e.plain {
		return text
	}
	safe := withoutFormulas(text)
	if safe != text {
		e.summary.Escaped++
	}
	return safe
}

func (e *encoder) write(row []cell) error {
	texts := make([]string, len(row))
	for i, c := range row {
		if !isText(c.text) || strings.HasPrefix(c.text, BinaryPrefix) {
			c.text = BinaryPrefix + base64.StdEncoding.EncodeToString([]byte(c.text))
			e.summary.Encoded++
		}
		switch {
		case e.csv == nil && c.isJSON:
			texts[i] = e.names[i] + ":" + c.text
		case e.csv == nil:
			texts[i] = e.names[i] + ":" + jsonString(c.text)
		case c != null:
			texts[i] = e.textCell(c.text)
		}
	}
	if e.csv != nil {
		return e.csv.Write(texts)
	}
	_, err := e.buffer.WriteString("{" + strings.Join(texts, ",") + "}\n")
	return err
}

func (e *encoder) flush() error {
	if e.csv != nil {
		e.csv.Flush()
	}
	return e.buffer.Flush()
}

func jsonString(text string) string {
	quoted, _ := json.Marshal(text) // Every string can be encoded.
	return string(quoted)
}
