package tasktable

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// A rowFunc receives one row of an output. For a header without rows, cells is nil.
type rowFunc func(names []string, cells []cell) error

// A Parser divides an output into rows of named cells.
type Parser func(output string, row rowFunc) error

// NewParser returns the parser for a value of --parse, or nil if that is empty.
func NewParser(flag string) (Parser, error) {
	list, hasNames := strings.CutPrefix(flag, "csv=")
	var names []string
	switch {
	case flag == "":
		return nil, nil
	case flag == "json":
		return parseJSON, nil
	case hasNames:
		names = trimmed(strings.Split(list, ","))
		if err := checkHeader(names); err != nil {
			return nil, fmt.Errorf("--parse %s: %w", flag, err)
		}
	case flag != "csv":
		return nil, fmt.Errorf("--parse %s: want json, csv, or csv=NAME,NAME for rows without a header", flag)
	}
	return func(output string, row rowFunc) error { return parseCSV(output, names, row) }, nil
}

// nonFinite matches strings, in order to skip them, and the words that Python and printf write although JSON lacks them.
var nonFinite = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|-?\b(?:NaN|nan|Infinity|inf)\b`)

func parseJSON(output string, row rowFunc) error {
	output = nonFinite.ReplaceAllStringFunc(output, func(word string) string {
		if word[0] == '"' {
			return word
		}
		return `"` + word + `"`
	})
	for d := json.NewDecoder(strings.NewReader(output)); ; {
		start, err := d.Token()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if start != json.Delim('{') {
			return errors.New("it is not a sequence of JSON objects")
		}
		names, cells, err := readMembers(d)
		if err != nil {
			return fmt.Errorf("it is not valid JSON: %w", err)
		}
		if err := checkUnique(names); err != nil {
			return err
		}
		if err := row(names, cells); err != nil {
			return err
		}
	}
}

// readMembers reads the rest of an object. Numbers keep their digits.
func readMembers(d *json.Decoder) (names []string, cells []cell, err error) {
	cells = []cell{}
	for d.More() && len(names) <= maxColumns {
		key, err := d.Token()
		if err != nil {
			return nil, nil, err
		}
		var raw json.RawMessage
		if err := d.Decode(&raw); err != nil {
			return nil, nil, err
		}
		c := cell{isJSON: raw[0] != '"'}
		if c.isJSON {
			var compact bytes.Buffer
			err = json.Compact(&compact, raw)
			c.text = compact.String()
		} else {
			err = json.Unmarshal(raw, &c.text)
		}
		if err != nil {
			return nil, nil, err
		}
		names = append(names, fmt.Sprint(key))
		cells = append(cells, c)
	}
	_, err = d.Token()
	return names, cells, err
}

var spacedNumbers = regexp.MustCompile(`^[-+]?[\d.]+([eE][-+]?\d+)? +[-+]?[\d.]`)

// parseCSV reads rows with the given names, or below a header if those are nil.
func parseCSV(output string, names []string, row rowFunc) error {
	read := recordReader(output, len(names))
	for n := 1; ; n++ {
		texts, err := read()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case strings.HasPrefix(texts[0], "# "):
			return fmt.Errorf("row %d is a comment: print comments to standard error", n)
		case names == nil:
			names = trimmed(texts)
			if err := checkUnique(names); err != nil {
				return err
			}
			if err := checkHeader(names); err != nil {
				return fmt.Errorf("its first line is no header, because %w: name the columns with --parse csv=NAME,NAME", err)
			}
			err = row(names, nil)
		case len(texts) != len(names):
			return fmt.Errorf("row %d has %s instead of %d", n, phrase.Count(len(texts), "value"), len(names))
		case len(names) == 1 && spacedNumbers.MatchString(texts[0]):
			return errors.New("its values are separated by spaces: print only rows, and name the columns with --parse csv=NAME,NAME")
		case n == 1 && slices.Equal(texts, names):
			return errors.New("it has a header: use --parse csv")
		default:
			cells := make([]cell, len(texts))
			for i, text := range texts {
				cells[i] = untyped(strings.TrimSpace(text))
				if !cells[i].isJSON {
					cells[i].text = text
				}
			}
			err = row(names, cells)
		}
		if err != nil {
			return err
		}
	}
}

// recordReader takes the delimiter from the first line. width is the expected number of cells, or 0.
func recordReader(output string, width int) func() ([]string, error) {
	open := func(delimiter rune) *csv.Reader {
		r := csv.NewReader(strings.NewReader(output))
		r.Comma = delimiter
		r.FieldsPerRecord = -1
		r.TrimLeadingSpace = delimiter != '\t'
		return r
	}
	for _, delimiter := range "\t,;" {
		first, err := open(delimiter).Read()
		if err == nil && (len(first) == width || width == 0 && len(first) > 1) {
			return open(delimiter).Read
		}
	}
	first, _, _ := strings.Cut(strings.TrimSpace(output), "\n")
	if width < 2 || strings.Contains(first, ",") {
		return open(',').Read
	}
	return func() (cells []string, err error) {
		for len(cells) == 0 {
			if output == "" {
				return nil, io.EOF
			}
			first, output, _ = strings.Cut(output, "\n")
			cells = strings.Fields(first)
		}
		return cells, nil
	}
}

func trimmed(texts []string) []string {
	for i, text := range texts {
		texts[i] = strings.TrimSpace(text)
	}
	return texts
}

func checkHeader(names []string) error {
	for _, name := range names {
		if _, err := strconv.ParseFloat(name, 64); err == nil && strings.ContainsAny(name, "0123456789") || spacedNumbers.MatchString(name) {
			return fmt.Errorf("%.40q is a number", name)
		}
	}
	return checkUnique(names)
}

func checkUnique(names []string) error {
	if len(names) > maxColumns {
		return errManyColumns
	}
	sorted := slices.Sorted(slices.Values(names))
	for i := 1; i < len(sorted); i++ {
		if sorted[i] == sorted[i-1] {
			return fmt.Errorf("two columns are named %.40q", sorted[i])
		}
	}
	return nil
}

// labelled matches a value with its label, as in mean=1.5, "state: done" and "mean 1.5".
var labelled = regexp.MustCompile(`^\s*\pL[^=:]*(=|: |:[-+]?\.?\d| [-+]?\.?\d[\d.eE+-]*\s*$)`)

// checkNotLabelled refuses a header that is only the first of some labelled values, given the row below it. Names such as
// k=1 and k=2 above plain values are a header.
func checkNotLabelled(names []string, cells []cell) error {
	for i, c := range cells {
		alone := len(names) == 1 && (!c.isJSON || strings.ContainsAny(names[i], "=:"))
		if c.guessed && labelled.MatchString(names[i]) && (alone || labelled.MatchString(c.text)) {
			return fmt.Errorf("its first line is no header, because %.40q has a value: print a header and rows, or JSON", names[i])
		}
	}
	return nil
}
