package generation

import (
	"io"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
)

// overflowCause describes [interpreter.FinishOverflow].
const overflowCause = "the model's numbers have left their range for this prompt: the file may be damaged"

// A Summary describes an output.
type Summary struct {
	Rows       int `json:"rows"`
	FailedRows int `json:"failed_rows"`
	// PromptTokens counts a prompt once for each of its answers or choices.
	PromptTokens    int64 `json:"prompt_tokens"`
	GeneratedTokens int64 `json:"generated_tokens"`

	FirstFailure string `json:"-"` // with its place in the input
	// These count the answers that have reached a default limit of tokens, the cells that were protected against
	// formulas, and the cells in base64.
	Cut, Escaped, Encoded int `json:"-"`
}

// A rowWriter writes one format. A row that has failed has no results.
type rowWriter interface {
	write(row *Row, results []interpreter.Result) error
	finish(*Summary) error
}

// Write writes all rows. next returns the results for the requests of one or more further valid rows. isTerminal says
// that a terminal shows the output, so that it must not have control characters.
func (s *Rows) Write(out io.Writer, isTerminal bool, next func() ([]interpreter.Result, error)) (Summary, error) {
	summary := Summary{Rows: s.Count}
	w, err := s.newWriter(out, isTerminal)
	if err != nil {
		return summary, err
	}
	var pending []interpreter.Result
	for index := range s.Count {
		row, err := s.row(index)
		if err == nil && len(pending) == 0 && len(row.Requests) > 0 {
			pending, err = next()
		}
		if err != nil {
			return summary, err
		}
		results := pending[:len(row.Requests)]
		pending = pending[len(results):]
		if slices.ContainsFunc(results, func(r interpreter.Result) bool { return r.Finish == interpreter.FinishOverflow }) {
			row.Failure = overflowCause
			results = nil
		}
		if row.Failure != "" && summary.FailedRows == 0 {
			summary.FirstFailure = s.describeFailure(row)
		}
		summary.add(row, results)
		if err := w.write(row, results); err != nil {
			return summary, err
		}
	}
	err = w.finish(&summary)
	return summary, err
}

func (s *Rows) newWriter(out io.Writer, isTerminal bool) (rowWriter, error) {
	if s.kind == batchInput {
		return newBatchWriter(out, s.model, isTerminal), nil
	}
	return s.newTableWriter(out, isTerminal)
}

func (s *Summary) add(row *Row, results []interpreter.Result) {
	if row.Failure != "" {
		s.FailedRows++
	}
	for i, result := range results {
		s.PromptTokens += int64(len(row.Requests[i].Tokens))
		s.GeneratedTokens += int64(len(result.Generated))
		if row.HasDefaultLimit && result.Finish == interpreter.FinishLength {
			s.Cut++
		}
	}
}

// answer returns the generated text, without an end token and up to the first stop string.
func (m *Model) answer(request *interpreter.Request, result *interpreter.Result) string {
	var tokens []int32
	for _, token := range result.Generated {
		tokens = append(tokens, token.ID)
	}
	text := m.decode(tokens)
	end := len(text)
	if result.Finish == interpreter.FinishEndToken {
		end -= len(m.piece(tokens[len(tokens)-1]))
	}
	text = m.stops.textBefore(text, tokens, request.Stop)
	return text[:min(end, len(text))]
}

// validText replaces the bytes that are not UTF-8. A model can generate any bytes, and a limit of tokens can fall within
// a character.
func validText(text string) string { return strings.ToValidUTF8(text, "\ufffd") }

// finishReason returns OpenAI's name for the end of a result.
func finishReason(result *interpreter.Result) string {
	if result.Finish == interpreter.FinishLength {
		return "length"
	}
	return "stop"
}
