package generation

import (
	"bufio"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/events/safetext"
)

// These types are the parts of a line in the output of OpenAI's batch API.
type (
	batchLine struct {
		ID       string      `json:"id"`
		CustomID *string     `json:"custom_id"`
		Response *response   `json:"response"`
		Error    *batchError `json:"error"`
	}
	batchError struct {
		Code    string `json:"code"`
		Message string `json:"message"`
	}
	response struct {
		StatusCode int          `json:"status_code"`
		RequestID  string       `json:"request_id"`
		Body       responseBody `json:"body"`
	}
	responseBody struct {
		ID      string   `json:"id"`
		Object  string   `json:"object"`
		Created int      `json:"created"` // always 0, so that the output can be reproduced
		Model   string   `json:"model"`
		Seed    *uint64  `json:"seed,omitzero"` // of the first choice; OpenAI does not have this field
		Choices []choice `json:"choices"`
		Usage   usage    `json:"usage"`
	}
	usage struct {
		PromptTokens     int `json:"prompt_tokens"`
		CompletionTokens int `json:"completion_tokens"`
		TotalTokens      int `json:"total_tokens"`
	}
	choice struct {
		Index        int      `json:"index"`
		Text         *string  `json:"text,omitzero"`
		Message      *message `json:"message,omitzero"`
		LogProbs     any      `json:"logprobs"`
		FinishReason string   `json:"finish_reason"`
	}
	message struct {
		Role    string `json:"role"`
		Content string `json:"content"`
	}
	// completionLogProbs has one element per token in each list. The first token of an echo has no probabilities.
	completionLogProbs struct {
		Tokens        []string              `json:"tokens"`
		TokenLogProbs []*float32            `json:"token_logprobs"`
		TopLogProbs   []*map[string]float32 `json:"top_logprobs"`
		TextOffset    []int                 `json:"text_offset"` // in characters, from the start of the prompt
	}
	chatLogProbs struct {
		Content []chatToken `json:"content"`
	}
	chatToken struct {
		chatCandidate
		TopLogProbs []chatCandidate `json:"top_logprobs"`
	}
	chatCandidate struct {
		Token   string  `json:"token"`
		LogProb float32 `json:"logprob"`
		Bytes   []int   `json:"bytes"`
	}
)

// A batchWriter writes one line for each line of a batch file.
type batchWriter struct {
	out        *bufio.Writer
	model      *Model
	isTerminal bool
}

func newBatchWriter(out io.Writer, m *Model, isTerminal bool) *batchWriter {
	return &batchWriter{out: bufio.NewWriterSize(out, 64<<10), model: m, isTerminal: isTerminal}
}

func (w *batchWriter) write(row *Row, results []interpreter.Result) error {
	line := batchLine{ID: fmt.Sprint("batch_req_", row.Number), CustomID: row.Call.CustomID}
	switch row.Failure {
	case "":
		line.Response = &response{StatusCode: http.StatusOK, RequestID: fmt.Sprint("req_", row.Number), Body: w.body(row, results)}
	case overflowCause:
		line.Error = &batchError{Code: "model_error", Message: row.Failure}
	default:
		line.Error = &batchError{Code: "invalid_request", Message: row.Failure}
	}
	encoded, err := json.Marshal(line, json.Deterministic(true))
	if err != nil {
		return err
	}
	text := string(encoded)
	if w.isTerminal { // It would withhold the whole output as binary.
		text = safetext.OneLine(strings.ReplaceAll(text, "\ufffd", `\ufffd`))
	}
	_, err = w.out.WriteString(text + "\n")
	return err
}

func (w *batchWriter) finish(*Summary) error { return w.out.Flush() }

func (w *batchWriter) body(row *Row, results []interpreter.Result) responseBody {
	body := responseBody{ID: fmt.Sprint("cmpl-", row.Number), Object: "text_completion", Model: validText(w.model.Name)}
	if row.Call.IsChat {
		body.ID = "chat" + body.ID
		body.Object = "chat.completion"
	}
	if first := &row.Requests[0]; first.Temperature > 0 {
		body.Seed = &first.Seed
	}
	for i := range results {
		request := &row.Requests[i]
		result := &results[i]
		c := choice{Index: i, FinishReason: finishReason(result)}
		if row.Call.IsChat {
			w.setMessage(&c, request, result)
		} else {
			w.setText(&c, &row.Call, request, result)
		}
		body.Choices = append(body.Choices, c)
		if i%row.Call.Answers == 0 {
			body.Usage.PromptTokens += len(request.Tokens)
		}
		body.Usage.CompletionTokens += len(result.Generated)
	}
	body.Usage.TotalTokens = body.Usage.PromptTokens + body.Usage.CompletionTokens
	return body
}

func (w *batchWriter) setMessage(c *choice, request *interpreter.Request, result *interpreter.Result) {
	c.Message = &message{Role: "assistant", Content: validText(w.model.answer(request, result))}
	if !request.LogProbs {
		return
	}
	var logProbs chatLogProbs
	for _, token := range result.Generated {
		entry := chatToken{chatCandidate: w.chatCandidate(token.Candidate)}
		for _, alternative := range token.Alternatives {
			entry.TopLogProbs = append(entry.TopLogProbs, w.chatCandidate(alternative))
		}
		logProbs.Content = append(logProbs.Content, entry)
	}
	c.LogProbs = logProbs
}

func (w *batchWriter) chatCandidate(c interpreter.Candidate) chatCandidate {
	candidate := chatCandidate{Token: w.label(c.ID), LogProb: c.LogProb}
	for _, b := range []byte(w.model.piece(c.ID)) {
		candidate.Bytes = append(candidate.Bytes, int(b))
	}
	return candidate
}

// setText lists every token that was generated, including an end token and those of a stop string. Evaluations rely
// on that when they drop the last one to score only the prompt.
func (w *batchWriter) setText(c *choice, call *Call, request *interpreter.Request, result *interpreter.Result) {
	var prompt string
	if call.Prompts != nil {
		prompt = call.Prompts[c.Index/call.Answers]
	} else {
		prompt = w.model.decode(request.Tokens)
	}
	text := w.model.answer(request, result)
	if call.Echo {
		text = prompt + text
	}
	c.Text = new(validText(text))
	if !request.LogProbs {
		return
	}
	var l completionLogProbs
	if call.Echo {
		l.Tokens = []string{w.label(request.Tokens[0])}
		l.TokenLogProbs = []*float32{nil}
		l.TopLogProbs = []*map[string]float32{nil}
		l.TextOffset = w.promptOffsets(prompt, request.Tokens)
	}
	for _, token := range slices.Concat(result.Scored, result.Generated) {
		l.Tokens = append(l.Tokens, w.label(token.ID))
		l.TokenLogProbs = append(l.TokenLogProbs, &token.LogProb)
		l.TopLogProbs = append(l.TopLogProbs, new(w.topLogProbs(token)))
	}
	offset := countCharacters(prompt)
	for _, token := range result.Generated {
		l.TextOffset = append(l.TextOffset, offset)
		offset += countCharacters(w.model.piece(token.ID))
	}
	c.LogProbs = l
}

// topLogProbs returns a token and its alternatives by their labels. Two tokens can have the same text, and the
// alternative is then listed by its number.
func (w *batchWriter) topLogProbs(token interpreter.Token) map[string]float32 {
	top := map[string]float32{w.label(token.ID): token.LogProb}
	for _, alternative := range token.Alternatives {
		if alternative.ID == token.ID {
			continue
		}
		label := w.label(alternative.ID)
		if _, isTaken := top[label]; isTaken {
			label = numberLabel(alternative.ID)
		}
		top[label] = alternative.LogProb
	}
	return top
}

// promptOffsets returns the position of each token in its prompt. A tokenizer may have added a token, or a space at the
// start of one.
func (w *batchWriter) promptOffsets(prompt string, tokens []int32) (offsets []int) {
	offset := 0
	for _, id := range tokens {
		offsets = append(offsets, offset)
		piece := w.model.piece(id)
		spellings := []string{piece, strings.TrimPrefix(piece, " ")}
		if piece == "" {
			spellings = []string{w.model.vocabulary.Name(id)}
		}
		for _, spelling := range spellings {
			if rest, ok := strings.CutPrefix(prompt, spelling); ok {
				prompt = rest
				offset += countCharacters(spelling)
				break
			}
		}
	}
	return offsets
}

// countCharacters counts the characters that begin in a part of a text.
func countCharacters(part string) (n int) {
	for _, b := range []byte(part) {
		if utf8.RuneStart(b) {
			n++
		}
	}
	return n
}

// label returns the text of a token. A special token has its name, and a part of a character has OpenAI's notation.
func (w *batchWriter) label(id int32) string {
	text := w.model.piece(id)
	if text == "" {
		text = w.model.vocabulary.Name(id)
	}
	switch {
	case text == "":
		return numberLabel(id)
	case utf8.ValidString(text):
		return text
	}
	return "bytes:" + safetext.Escape(text, func(rune) bool { return true })
}

func numberLabel(id int32) string { return fmt.Sprint("token_id:", id) }
