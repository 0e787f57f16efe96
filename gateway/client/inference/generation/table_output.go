package generation

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"unicode"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/projections/tasktable"
)

// header returns the columns of a table of results. As in a sweep, those of the input precede the status and the output.
func (s *Rows) header() []string {
	names := slices.Concat(s.columns, []string{"status", "output"})
	if len(s.options.Choices) > 0 {
		names = append(names, "probability")
		for _, choice := range s.options.Choices {
			names = append(names, "logprob_"+choice)
		}
		return names
	}
	names = append(names, "finish_reason", "prompt_tokens", "output_tokens")
	if s.options.LogProbs {
		names = append(names, "logprob")
	}
	if s.writesSeeds() {
		names = append(names, "seed")
	}
	return names
}

// writesSeeds reports whether the results need a column for the seeds that were derived.
func (s *Rows) writesSeeds() bool {
	return s.options.request(nil).Temperature > 0 && s.options.SeedColumn == ""
}

// A tableWriter writes CSV, TSV or JSON Lines with one row for each row of the input.
type tableWriter struct {
	*Rows
	table      *tasktable.Writer
	width      int
	isTerminal bool
}

func (s *Rows) newTableWriter(out io.Writer, isTerminal bool) (*tableWriter, error) {
	format, err := s.options.tableFormat(s.request)
	if err != nil {
		return nil, err
	}
	header := s.header()
	table := tasktable.NewWriter(out, format, header, s.options.PlainCells)
	return &tableWriter{Rows: s, table: table, width: len(header), isTerminal: isTerminal}, nil
}

func (w *tableWriter) write(row *Row, results []interpreter.Result) error {
	var cells []tasktable.Cell
	for _, value := range row.Cells {
		switch value.Kind {
		case missingValue:
			cells = append(cells, tasktable.Null)
		case textValue:
			cells = append(cells, w.text(value.Text))
		default:
			cells = append(cells, tasktable.JSON(value.Text))
		}
	}
	switch {
	case row.Failure != "":
		cells = append(cells, w.text("failed: "+row.Failure))
		cells = append(cells, slices.Repeat([]tasktable.Cell{tasktable.Null}, w.width-len(cells))...)
	case len(row.Choices) > 0:
		cells = append(cells, w.choiceCells(row.Choices, results)...)
	default:
		cells = append(cells, w.answerCells(&row.Requests[0], &results[0])...)
	}
	return w.table.Write(cells)
}

func (w *tableWriter) answerCells(request *interpreter.Request, result *interpreter.Result) []tasktable.Cell {
	cells := []tasktable.Cell{
		tasktable.Text("ok"),
		w.text(validText(w.model.answer(request, result))),
		tasktable.Text(finishReason(result)),
		tasktable.JSON(strconv.Itoa(len(request.Tokens))),
		tasktable.JSON(strconv.Itoa(len(result.Generated))),
	}
	if w.options.LogProbs {
		cells = append(cells, logProbCell(sumLogProbs(result.Generated)))
	}
	if w.writesSeeds() {
		cells = append(cells, tasktable.JSON(strconv.FormatUint(request.Seed, 10)))
	}
	return cells
}

// choiceCells selects the most likely choice, or the first of several that are equally likely.
func (w *tableWriter) choiceCells(choices []string, results []interpreter.Result) []tasktable.Cell {
	var sums []float64
	for _, result := range results {
		sums = append(sums, sumLogProbs(result.Scored))
	}
	best := slices.Index(sums, slices.Max(sums))
	total := 0.0
	for _, sum := range sums {
		total += math.Exp(sum - sums[best])
	}
	// The last bits of math.Exp depend on the CPU. They must not reach the file, whose digest other machines check.
	probability := fmt.Sprintf("%.4f", 1/total)
	cells := []tasktable.Cell{tasktable.Text("ok"), w.text(choices[best]), tasktable.JSON(probability)}
	for _, sum := range sums {
		cells = append(cells, logProbCell(sum))
	}
	return cells
}

func sumLogProbs(tokens []interpreter.Token) (sum float64) {
	for _, token := range tokens {
		sum += float64(token.LogProb)
	}
	return sum
}

// logProbCell has the seven digits to which the terms of a sum are exact.
func logProbCell(sum float64) tasktable.Cell {
	return tasktable.JSON(strconv.FormatFloat(sum, 'g', 7, 64))
}

// text escapes the characters for which a terminal would withhold the whole output as binary.
func (w *tableWriter) text(text string) tasktable.Cell {
	if w.isTerminal {
		text = safetext.Escape(text, isBinary)
	}
	return tasktable.Text(text)
}

func isBinary(r rune) bool {
	return r == utf8.RuneError || unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t'
}

func (w *tableWriter) finish(s *Summary) error {
	s.Escaped = w.table.Escaped
	s.Encoded = w.table.Encoded
	return w.table.Flush()
}
