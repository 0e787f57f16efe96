package sweep

import (
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
)

// maxColumns limits the columns that outputs can add. Spreadsheets have about as many.
const maxColumns = 16_000

var errManyColumns = fmt.Errorf("the outputs have more than %d columns", maxColumns)

// maxShownBytes is the size above which a stream that is also in a task's directory is left out of the table. It is
// the limit of a cell in Excel.
const maxShownBytes = 32767

// An Outcome is the result of one task.
type Outcome struct {
	Failure        string // the cause, or "" if the task has succeeded
	Stdout, Stderr string
}

// A Table describes the results of a sweep.
type Table struct {
	Grid   *Grid
	Format Format
	Parser Parser // if set, outputs become columns
	Stderr bool   // add the column "stderr"
	// Directory, if not empty, adds the column "directory", which has this path followed by the task's number.
	Directory string
}

// A Summary describes a table that was written.
type Summary struct {
	Bytes         uint64 // the total size of the tasks' standard output
	Encoded       int    // the number of cells in base64
	Unparsed      int    // the number of outputs that the parser has refused
	FirstUnparsed string // the first such task, and the reason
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
		if slices.Contains(t.Grid.Names, name) {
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
	out       *encoder
}

// Write writes the rows in the order of the tasks. Every task has at least one. outcome may be called several times
// for a task.
func (t Table) Write(to io.Writer, outcome func(task int) (Outcome, error)) (Summary, error) {
	w := &tableWriter{Table: t, outcome: outcome, positions: map[string]int{}, hasOutput: t.Parser == nil}
	if t.Parser != nil {
		if err := w.findColumns(); err != nil {
			return w.Summary, err
		}
	}
	w.out = newEncoder(to, t.Format, w.header())
	for task := range t.Grid.Len {
		if err := w.writeTask(task); err != nil {
			return w.Summary, err
		}
	}
	w.Encoded = w.out.encoded
	return w.Summary, w.out.flush()
}

func (w *tableWriter) findColumns() error {
	var doubtful []int32 // Their outputs may be valid once all columns are known.
	for task := range w.Grid.Len {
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
	before := len(w.parsed)
	hasRows := false
	err := w.Parser(output, func(names []string, cells []cell) error {
		hasRows = hasRows || cells != nil
		for _, name := range names {
			if _, known := w.positions[name]; !known {
				w.positions[name] = len(w.parsed)
				w.parsed = append(w.parsed, name)
			}
		}
		if len(w.parsed) > maxColumns {
			return errManyColumns
		}
		return nil
	})
	if err == nil && !hasRows && len(w.parsed) > before { // The line may be a message or a row of texts.
		err = errors.New("it has one line, which is not the header of any other output: see --parse csv=NAME,NAME")
	}
	if err != nil {
		for _, name := range w.parsed[before:] {
			delete(w.positions, name)
		}
		w.parsed = w.parsed[:before]
	}
	return err
}

// header returns the names of all columns. Programs often repeat their parameters, so such names get a prefix.
func (w *tableWriter) header() []string {
	own := w.ownColumns()
	taken := map[string]bool{}
	for _, name := range slices.Concat(w.Grid.Names, own) {
		taken[name] = true
	}
	names := append(slices.Clone(w.Grid.Names), own[0])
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
	values, err := w.Grid.Values(task)
	if err != nil {
		return err
	}
	o, err := w.outcome(task)
	if err != nil {
		return err
	}
	w.Bytes += uint64(len(o.Stdout))
	var row []cell
	for _, v := range values {
		row = append(row, untyped(v))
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
				filled[len(values)+1+w.positions[names[i]]] = c
			}
			written = true
			return w.out.write(filled)
		})
	}
	if err != nil || written {
		return err
	}
	return w.out.write(row)
}

// status returns the text of that column, and whether the output becomes columns.
func (w *tableWriter) status(task int, o Outcome) (text string, parses bool) {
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
		w.FirstUnparsed = w.Grid.Describe(task) + ": " + err.Error()
	}
	w.Unparsed++
	return "unparsed: " + err.Error(), false
}

// lastCells returns the cells of the table's own columns after "status".
func (w *tableWriter) lastCells(task int, o Outcome, parses bool) (cells []cell) {
	directory := null
	if w.Directory != "" && o.Failure == "" {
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
	case parses || o.Failure != "":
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
