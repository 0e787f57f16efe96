package sweep

import (
	"bufio"
	"encoding/base64"
	"encoding/csv"
	"encoding/json"
	"io"
	"path/filepath"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/cmd/shardy/internal/dataset"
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
	names   []string
	encoded int // see Summary.Encoded
}

func newEncoder(to io.Writer, format Format, names []string) *encoder {
	e := &encoder{buffer: bufio.NewWriterSize(to, 64<<10)}
	escape := jsonString
	if format != JSONLines {
		e.csv = csv.NewWriter(e.buffer)
		escape = textCell
	}
	if format == TSV {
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

func (e *encoder) write(row []cell) error {
	texts := make([]string, len(row))
	for i, c := range row {
		if !isText(c.text) || strings.HasPrefix(c.text, BinaryPrefix) {
			c.text = BinaryPrefix + base64.StdEncoding.EncodeToString([]byte(c.text))
			e.encoded++
		}
		switch {
		case e.csv == nil && c.isJSON:
			texts[i] = e.names[i] + ":" + c.text
		case e.csv == nil:
			texts[i] = e.names[i] + ":" + jsonString(c.text)
		case c != null:
			texts[i] = textCell(c.text)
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

// innerCall matches a formula with a function or a link that begins within a cell. A spreadsheet that expects
// semicolons ignores the commas and quotes, and starts a new cell there.
var innerCall = regexp.MustCompile(`([;\r\n])([ "]*[-+=@][^;\r\n]*[(|!])`)

func textCell(text string) string {
	if strings.ContainsAny(text, "(|!") {
		text = innerCall.ReplaceAllString(text, "$1'$2")
	}
	return dataset.TextCell(text)
}
