// Package tasktable writes the table of a parameter sweep, in the same way for the CLI and the dashboard.
//
// A table has the parameters, the status and the output of each task. Values and outputs are read when they are needed,
// so the memory does not grow with their size. Both are untrusted. Errors name the flags of "shardy run".
//
// This package is not offered to other programs, and may change in any release.
package tasktable

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
)

// maxColumns limits the columns that outputs can add. Spreadsheets have about as many.
const maxColumns = 16_000

var errManyColumns = fmt.Errorf("the outputs have more than %d columns", maxColumns)

// maxNameBytes limits the names of those columns together.
const maxNameBytes = 4 << 20

// maxShownBytes is the size above which a stream that is also in a task's directory is left out of the table. It is
// the limit of a cell in Excel.
const maxShownBytes = 32767

// Tasks holds the parameters of a sweep.
type Tasks struct {
	Names  []string
	Len    int
	Values func(task int) ([]string, error) // in the order of Names
}

// A Table describes the results of a sweep.
type Table struct {
	Tasks  Tasks
	Format Format
	Parser Parser // if set, outputs become columns
	Stderr bool   // add the column "stderr"
	// Directory, if not empty, adds the column "directory", which has this path followed by the task's number.
	Directory string
	// Archives says that each output is an archive, which has the streams as files.
	Archives bool
	// PlainCells omits the protection of CSV and TSV against formulas.
	PlainCells bool
	// MaxParsedBytes, if not 0, is the size above which an output stays unparsed. Parsing can take many times that memory.
	MaxParsedBytes int
	// FirstRules selects the table of the first provenance files, in which each cell has its own type and any line can
	// be a header.
	FirstRules bool
}

// A Summary describes a table that was written.
type Summary struct {
	Bytes         uint64 // the total size of the tasks' standard output
	Encoded       int    // the number of cells in base64
	Unparsed      int    // the number of outputs that the parser has refused
	FirstUnparsed int    // the first such task
	ParseError    error  // the reason for that task
	Escaped       int    // the number of cells that were protected against formulas
	Unfinished    int    // the number of such tasks
}

func (t Table) ownColumns() []string {
	names := []string{"status", "output"}
	if t.Stderr {
		names = append(names, "stderr")
	}
	if t.Directory != "" {
		names = append(names, "directory")
	}
	return names
}

// Validate refuses a parameter that has the name of one of the table's own columns.
func (t Table) Validate() error {
	for _, name := range t.ownColumns() {
		if slices.Contains(t.Tasks.Names, name) {
			return fmt.Errorf("the table of results has its own column %q: rename the parameter", name)
		}
	}
	return nil
}

// A tableWriter writes one table.
type tableWriter struct {
	Table
	Summary
	outcome   func(task int) (Outcome, error)
	parsed    []string       // the columns of the outputs, in the order of their first appearance
	positions map[string]int // in parsed
	hasOutput bool           // the table has the column "output"
	nameBytes int            // the total size of parsed
	textual   map[int]bool   // the positions in parsed whose numbers are texts; see cell.makesText
	types     []parameterType
	emit      func(row []cell) error
}

// Write writes the rows in the order of the tasks. Every task has at least one. outcome may be called several times
// for a task.
func (t Table) Write(to io.Writer, outcome func(task int) (Outcome, error)) (Summary, error) {
	w, err := t.newWriter(outcome)
	if err != nil {
		return Summary{}, err
	}
	out := newEncoder(to, t, w.header(), &w.Summary)
	w.emit = out.write
	if err := w.writeTasks(); err != nil {
		return w.Summary, err
	}
	return w.Summary, out.flush()
}

// Rows is like [Table.Write], but passes the texts of the header and then of each row to visit.
func (t Table) Rows(outcome func(task int) (Outcome, error), visit func(texts []string) error) error {
	w, err := t.newWriter(outcome)
	if err != nil {
		return err
	}
	w.emit = func(row []cell) error {
		texts := make([]string, len(row))
		for i, c := range row {
			if c != null {
				texts[i] = c.text
			}
		}
		return visit(texts)
	}
	if err := visit(w.header()); err != nil {
		return err
	}
	return w.writeTasks()
}

// newWriter returns a writer that knows all columns and their types.
func (t Table) newWriter(outcome func(task int) (Outcome, error)) (w *tableWriter, err error) {
	w = &tableWriter{Table: t, outcome: outcome, positions: map[string]int{}, textual: map[int]bool{}, hasOutput: t.Parser == nil}
	w.types, err = t.parameterTypes()
	if err == nil && t.Parser != nil {
		err = w.findColumns()
	}
	return w, err
}

func (w *tableWriter) writeTasks() error {
	for task := range w.Tasks.Len {
		if err := w.writeTask(task); err != nil {
			return err
		}
	}
	return nil
}

func (w *tableWriter) findColumns() error {
	var doubtful []int32 // Their outputs may be valid once all columns are known.
	for task := range w.Tasks.Len {
		o, err := w.outcome(task)
		if err != nil {
			return err
		}
		if w.learn(o.Stdout) != nil {
			doubtful = append(doubtful, int32(task))
		}
	}
	for i := 0; i < len(doubtful) && !w.hasOutput; i++ {
		o, err := w.outcome(int(doubtful[i]))
		if err != nil {
			return err
		}
		w.hasOutput = w.learn(o.Stdout) != nil
	}
	return nil
}

// learn adds the columns of an output, unless it is invalid.
func (w *tableWriter) learn(output string) error {
	if !isText(output) {
		return errors.New("it is not text in UTF-8")
	}
	if w.MaxParsedBytes > 0 && len(output) > w.MaxParsedBytes {
		return errors.New("it is too large to be parsed here: use shardy pipeline table")
	}
	before := len(w.parsed)
	hasRows := false
	textual := map[int]bool{}
	err := w.Parser(output, func(names []string, cells []cell) error {
		if !hasRows && !w.FirstRules {
			if err := checkNotLabelled(names, cells); err != nil {
				return err
			}
		}
		hasRows = hasRows || cells != nil
		err := w.addColumns(names)
		for i, c := range cells {
			if w.Format == JSONLines && !w.FirstRules && c.makesText() {
				textual[w.positions[names[i]]] = true
			}
		}
		return err
	})
	if err == nil && !hasRows && len(w.parsed) > before { // The line may be a message or a row of texts.
		err = errors.New("it has one line, which is not the header of any other output: see --parse csv=NAME,NAME")
	}
	if err != nil {
		for _, name := range w.parsed[before:] {
			delete(w.positions, name)
			w.nameBytes -= len(name)
		}
		w.parsed = w.parsed[:before]
		return err
	}
	maps.Copy(w.textual, textual)
	return nil
}

// addColumns adds those of the names that are new.
func (w *tableWriter) addColumns(names []string) error {
	for _, name := range names {
		if _, known := w.positions[name]; !known {
			name = strings.Clone(name) // It is part of a line.
			w.positions[name] = len(w.parsed)
			w.parsed = append(w.parsed, name)
			w.nameBytes += len(name)
		}
	}
	if w.nameBytes > maxNameBytes {
		return errors.New("the names of its columns are too long")
	}
	if len(w.parsed) > maxColumns {
		return errManyColumns
	}
	return nil
}

// header returns the names of all columns. Programs often repeat their parameters, so such names get a prefix.
func (w *tableWriter) header() []string {
	own := w.ownColumns()
	taken := map[string]bool{}
	for _, name := range slices.Concat(w.Tasks.Names, own) {
		taken[name] = true
	}
	names := append(slices.Clone(w.Tasks.Names), own[0])
	for _, name := range w.parsed {
		for taken[name] {
			name = "output." + name
		}
		taken[name] = true
		names = append(names, name)
	}
	if w.hasOutput {
		return append(names, own[1:]...)
	}
	return append(names, own[2:]...)
}

func (w *tableWriter) writeTask(task int) error {
	values, err := w.Tasks.Values(task)
	if err != nil {
		return err
	}
	o, err := w.outcome(task)
	if err != nil {
		return err
	}
	w.Bytes += uint64(len(o.Stdout))
	var row []cell
	for i, v := range values {
		row = append(row, cell{text: v, isJSON: w.types[i].isNumber() && jsonNumber.MatchString(v)})
	}
	status, parses := w.status(task, o)
	row = append(row, cell{text: status})
	row = append(row, slices.Repeat([]cell{null}, len(w.parsed))...)
	row = append(row, w.lastCells(task, o, parses)...)
	written := false
	if parses {
		err = w.Parser(o.Stdout, func(names []string, cells []cell) error {
			if cells == nil {
				return nil
			}
			filled := slices.Clone(row)
			for i, c := range cells {
				position := w.positions[names[i]]
				c.isJSON = c.isJSON && !w.textual[position]
				filled[len(values)+1+position] = c
			}
			written = true
			return w.emit(filled)
		})
	}
	if err != nil || written {
		return err
	}
	return w.emit(row)
}

// status returns the text of that column, and whether the output becomes columns.
func (w *tableWriter) status(task int, o Outcome) (text string, parses bool) {
	if o.Unfinished {
		w.Unfinished++
		return "unfinished", false
	}
	if o.Failure != "" {
		return "failed: " + o.Failure, false
	}
	if w.Parser == nil || !w.hasOutput {
		return "ok", w.Parser != nil
	}
	err := w.learn(o.Stdout)
	if err == nil {
		return "ok", true
	}
	if w.Unparsed == 0 {
		w.FirstUnparsed = task
		w.ParseError = err
	}
	w.Unparsed++
	return "unparsed: " + err.Error(), false
}

// lastCells returns the cells of the table's own columns after "status".
func (w *tableWriter) lastCells(task int, o Outcome, parses bool) (cells []cell) {
	directory := null
	if w.Directory != "" && o.OK() {
		directory = cell{text: path.Join(w.Directory, strconv.Itoa(task))}
	}
	stream := func(name, text string) cell {
		switch {
		case directory != null && (len(text) > maxShownBytes || !isText(text)):
			text = "see " + directory.text + "/" + name
		case isText(text) && strings.HasSuffix(text, "\n"):
			text = strings.TrimSuffix(text[:len(text)-1], "\r")
		}
		return cell{text: text}
	}
	switch {
	case !w.hasOutput:
	case parses || !o.OK():
		cells = append(cells, null)
	default:
		cells = append(cells, stream("stdout", o.Stdout))
	}
	if w.Stderr {
		cells = append(cells, stream("stderr", o.Stderr))
	}
	if w.Directory != "" {
		cells = append(cells, directory)
	}
	return cells
}
