package generation

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// lineColumn is the name of the only column of a file of lines.
const lineColumn = "text"

// A Value is a cell of the input. The zero value is missing.
type Value struct {
	Text string
	Kind ValueKind
}

// A ValueKind is the type of a [Value].
type ValueKind int

const (
	missingValue  ValueKind = iota
	textValue               // All values are of this kind, except in JSON documents.
	scalarValue             // Text is a JSON number or Boolean.
	compoundValue           // Text is a JSON array or object.
)

func textOf(text string) Value { return Value{Text: text, Kind: textValue} }

// A tableReader reads the inputs whose rows fill the placeholders of --prompt.
type tableReader struct {
	*reader
	prompter *prompter
	// used lists the columns that the prompt, the choices and the seed need.
	used []string
}

func (r *reader) readTable(ctx context.Context) error {
	p, err := newPrompter(r.model, r.options, r.request)
	if err != nil {
		return err
	}
	if !p.isChat && r.model.HasTemplate() {
		r.ws.AddNotes("the prompts are continued as plain text; --chat would apply the model's chat template")
	}
	hasEscape := func(text string) bool { return strings.Contains(text, `\n`) }
	if slices.ContainsFunc(slices.Concat(p.sources, r.options.Stop), hasEscape) {
		r.ws.Warn(`\n in a flag is a backslash and a letter: for a line break, let the shell insert one, as in $'\n'`)
	}
	t := &tableReader{reader: r, prompter: p, used: p.placeholders()}
	if r.options.SeedColumn != "" {
		t.used = append(t.used, r.options.SeedColumn)
	}
	switch r.kind {
	case linesInput:
		return t.readLines(ctx)
	case tableInput:
		return t.readCSV(ctx)
	case documentInput:
		return t.readDocuments(ctx)
	}
	if err := t.setColumns(nil); err != nil {
		return err
	}
	return t.addRow(ctx, 1, nil, nil)
}

// setColumns checks the flags against the names of the input's columns.
func (t *tableReader) setColumns(names []string) error {
	for _, name := range slices.Concat(t.used, t.options.KeepColumns) {
		switch {
		case t.kind == promptInput:
			return submit.Usagef("there is no column {%s} without --input; write {{%[1]s}} for the text itself", name)
		case !slices.Contains(names, name):
			return submit.Usagef("%s has no column %q; its columns are %s (in a prompt, write {{%[2]s}} for the text itself)",
				t.inputName(), name, phrase.Clip(fmt.Sprintf("%q", names), 300))
		}
	}
	if err := t.prompter.parse(names); err != nil {
		if len(names) == 0 { // The error would suggest the flags of a sweep.
			return submit.Usagef("the prompt has a placeholder, which needs --input: double the braces for the text itself")
		}
		return submit.Usagef("%w", err)
	}
	inPrompts := t.prompter.usedColumns()
	t.used = append(t.used, inPrompts...) // A column's name need not look like one.
	if t.kind != promptInput && len(inPrompts) == 0 {
		return submit.Usagef("--prompt uses no column, so all rows would have the same prompt: add one, such as {%s}", names[0])
	}
	t.columns = names
	if t.request.IsGiven("keep-columns") {
		t.columns = t.options.KeepColumns
	}
	seen := map[string]bool{}
	for _, name := range t.header() {
		if seen[name] {
			return submit.Usagef("the results would have two columns %q: rename that of the input, or leave it out of --keep-columns", name)
		}
		seen[name] = true
	}
	return nil
}

// addRow appends a row with the given values by column. It has failed if broken is not nil.
func (t *tableReader) addRow(ctx context.Context, number int, values map[string]Value, broken error) error {
	row := &Row{Number: number}
	for _, name := range t.columns {
		row.Cells = append(row.Cells, values[name])
	}
	if broken != nil {
		return t.add(ctx, row, nil, broken)
	}
	for _, name := range t.used {
		if kind := values[name].Kind; kind == missingValue || kind == compoundValue {
			return t.add(ctx, row, nil, fmt.Errorf("the field %q is missing, or is not a string, a number or a Boolean", name))
		}
	}
	var seed *uint64
	if name := t.options.SeedColumn; name != "" {
		n, err := strconv.ParseUint(strings.TrimSpace(values[name].Text), 10, 64)
		if err != nil {
			return t.add(ctx, row, nil, fmt.Errorf("the seed is %.40q: want a whole number from 0 to 2^64-1", values[name].Text))
		}
		seed = &n
	}
	return t.add(ctx, row, seed, t.prompter.fill(ctx, row, values))
}

// readLines reads one row per line. An empty line is a row too, so that the number of a result is that of its line.
func (t *tableReader) readLines(ctx context.Context) error {
	if err := t.setColumns([]string{lineColumn}); err != nil {
		return err
	}
	empty := 0
	err := dataset.ScanLines(t.request.Input, t.ws.In, func(line dataset.Line) error {
		if line.Broken != nil {
			return t.addRow(ctx, line.Number, nil, line.Broken)
		}
		isObject := line.Number == 1 && strings.HasPrefix(line.Text, "{") && jsontext.Value(line.Text).IsValid()
		if isObject && t.options.InputFormat == "" {
			return submit.Usagef("%s begins with a JSON object: set --input-format to jsonl, or to lines if each line is a text", t.inputName())
		}
		if strings.TrimSpace(line.Text) == "" {
			empty++
		}
		return t.addRow(ctx, line.Number, map[string]Value{lineColumn: textOf(line.Text)}, nil)
	})
	if err == nil && empty > 0 {
		t.ws.AddNotes(fmt.Sprintf("%s has %s, which the model receives like any other", t.inputName(), phrase.Count(empty, "blank line")))
	}
	return err
}

func (t *tableReader) readCSV(ctx context.Context) (err error) {
	table, err := dataset.OpenRows(t.request.Input, t.ws.In, t.used)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, table.Close()) }()
	var names []string
	seen := map[string]bool{}
	for i, name := range table.Columns {
		switch {
		case name == "":
			t.ws.AddNotes(fmt.Sprintf("column %d of %s has no name, and is left out", i+1, t.inputName()))
		case seen[name]:
			return submit.Usagef("%s has two columns %.60q: rename one", t.inputName(), name)
		default:
			seen[name] = true
			names = append(names, name)
		}
	}
	if err := t.setColumns(names); err != nil {
		return err
	}
	values := map[string]Value{}
	var addErr error // Scan would report it as a fault of the input.
	protected := 0   // the number of used cells that look as if a table of results had put an apostrophe before them
	err = table.Scan(func(cells []string) error {
		for i, cell := range cells {
			values[table.Columns[i]] = textOf(cell)
			if text, ok := strings.CutPrefix(cell, "'"); ok && tasktable.TextCell(text) == cell && slices.Contains(t.used, table.Columns[i]) {
				protected++
			}
		}
		addErr = t.addRow(ctx, t.Count+1, values, nil)
		return addErr
	})
	if addErr != nil {
		return addErr
	}
	t.ws.AddNotes(table.Notes...)
	if protected > 0 {
		t.ws.Warn(fmt.Sprintf("in %s of %s, an apostrophe precedes the sign of a formula, and the model receives it: "+
			"to repeat earlier results, write them with --plain-cells or as JSON Lines", phrase.Count(protected, "cell"), t.inputName()))
	}
	return err
}

// scanObjects calls f with every line of the input that is not blank.
func (r *reader) scanObjects(f func(dataset.Line) error) error {
	return dataset.ScanLines(r.request.Input, r.ws.In, func(line dataset.Line) error {
		if line.Broken == nil && strings.TrimSpace(line.Text) == "" {
			return nil
		}
		return f(line)
	})
}

// readDocuments reads one JSON object per line. The fields of the first are the columns.
func (t *tableReader) readDocuments(ctx context.Context) error {
	var columns []string
	isNoted := t.request.IsGiven("keep-columns")
	return t.scanObjects(func(line dataset.Line) error {
		fields, names, broken := parseObject(line)
		if t.Count == 0 {
			if broken != nil || len(names) == 0 {
				return submit.Usagef("%s must begin with a JSON object on one line, whose fields name the columns", t.inputName())
			}
			columns = names
			if err := t.setColumns(columns); err != nil {
				return err
			}
		}
		values := map[string]Value{}
		for _, name := range columns {
			values[name] = fieldValue(fields[name])
		}
		for _, name := range names {
			if _, known := values[name]; known {
				continue
			}
			if t.prompter.mentions(name) { // All earlier prompts have the placeholder as their text.
				return submit.Usagef("line %d of %s has the field %.60q of the prompt, but the first object lacks it: add it there",
					line.Number, t.inputName(), name)
			}
			if !isNoted {
				isNoted = true
				t.ws.AddNotes(fmt.Sprintf("the results omit the fields that the first object lacks, such as %.60q in line %d", name, line.Number))
			}
		}
		return t.addRow(ctx, line.Number, values, broken)
	})
}

// parseObject returns the fields of a line, and their names in order. It refuses a name that is repeated.
func parseObject(line dataset.Line) (fields map[string]jsontext.Value, names []string, err error) {
	if line.Broken != nil {
		return nil, nil, line.Broken
	}
	return objectFields(jsontext.Value(line.Text), fmt.Sprint("line ", line.Number))
}

// objectFields is parseObject for any value. subject names it in an error.
func objectFields(object jsontext.Value, subject string) (fields map[string]jsontext.Value, names []string, err error) {
	if object.Kind() != '{' {
		return nil, nil, fmt.Errorf("%s is not a JSON object", subject)
	}
	if err := json.Unmarshal(object, &fields); err != nil {
		if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok && errors.Is(err, jsontext.ErrDuplicateName) {
			return nil, nil, fmt.Errorf("%s has the field %.60q twice", subject, syntax.JSONPointer.LastToken())
		}
		if object.IsValid(jsontext.AllowInvalidUTF8(true)) {
			return nil, nil, fmt.Errorf(`%s has half of a character: an escape from \ud800 to \udfff lacks its pair`, subject)
		}
		return nil, nil, fmt.Errorf("%s is not valid JSON: put one whole object on each line", subject)
	}
	d := jsontext.NewDecoder(strings.NewReader(string(object)))
	_, _ = d.ReadToken() // The object is known to be valid.
	for range fields {
		name, _ := d.ReadToken()
		names = append(names, name.String())
		_ = d.SkipValue()
	}
	return fields, names, nil
}

// fieldValue converts a valid JSON value, or none.
func fieldValue(field jsontext.Value) Value {
	switch field.Kind() {
	case '"':
		text, _ := jsontext.AppendUnquote(nil, field)
		return textOf(string(text))
	case '0', 't', 'f':
		return Value{Text: string(field), Kind: scalarValue}
	case '[', '{':
		_ = field.Compact()
		return Value{Text: string(field), Kind: compoundValue}
	}
	return Value{}
}
