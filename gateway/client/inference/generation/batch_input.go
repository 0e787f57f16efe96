package generation

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/chat"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// These are the supported endpoints.
const (
	completionsURL = "/v1/completions"
	chatURL        = "/v1/chat/completions"
)

const (
	completionMaxTokens = 16   // the default of /v1/completions
	maxAnswers          = 128  // the highest n
	maxPrompts          = 2048 // in one request
)

// A Call has the parts of a line in a batch file that only its response needs.
type Call struct {
	CustomID *string
	IsChat   bool
	Echo     bool
	Answers  int      // for each prompt
	Prompts  []string // nil if they were given as tokens
}

// ignoredFields cannot change a response.
var ignoredFields = []string{"user", "metadata", "store", "service_tier", "safety_identifier", "prompt_cache_key"}

// neutralValues has the only supported value of some fields, in canonical JSON. Many clients send it.
var neutralValues = map[string]string{
	"frequency_penalty":  "0",
	"presence_penalty":   "0",
	"repetition_penalty": "1",
	"min_p":              "0",
	"best_of":            "1",
	"stream":             "false",
	"logit_bias":         "{}",
	"suffix":             `""`,
	"tools":              "[]",
	"tool_calls":         "[]",
	"ignore_eos":         "false",
	"response_format":    `{"type":"text"}`,
}

// An object is a JSON object whose fields are removed as they are read, so that the unsupported ones remain.
type object struct {
	fields map[string]jsontext.Value
	names  []string
	err    error // the first field of a wrong type
}

func newObject(value jsontext.Value, subject string) (*object, error) {
	fields, names, err := objectFields(value, subject)
	return &object{fields: fields, names: names}, err
}

// take removes a field, and reports whether it has a value other than null. It decodes that into to, whose type want
// describes.
func (o *object) take(name, want string, to any) bool {
	value, ok := o.fields[name]
	delete(o.fields, name)
	if !ok || value.Kind() == 'n' {
		return false
	}
	if json.Unmarshal(value, to) != nil {
		o.err = cmp.Or(o.err, fmt.Errorf("%s must be %s", name, want))
	}
	return true
}

// check returns an error for the first field that was not taken, or else for one of a wrong type. place names the object.
func (o *object) check(place string) error {
	for _, name := range o.names {
		value, remains := o.fields[name]
		if !remains || value.Kind() == 'n' || slices.Contains(ignoredFields, name) {
			continue
		}
		neutral, isKnown := neutralValues[name]
		if !isKnown {
			return unsupportedf("the field %.60q is not supported in %s: remove it", name, place)
		}
		if value.Canonicalize() != nil || string(value) != neutral {
			return unsupportedf("the field %q is supported only with the value %s", name, neutral)
		}
	}
	return o.err
}

// A batchReader reads a file in OpenAI's batch format.
type batchReader struct {
	*reader
	idLines map[digest]int // the line of each custom_id
	// modelName is the first value of the field "model", which is in modelLine.
	modelName string
	modelLine int
}

func (r *reader) readBatch(ctx context.Context) error {
	b := &batchReader{reader: r, idLines: map[digest]int{}}
	return r.scanObjects(func(line dataset.Line) error {
		fields, names, cause := parseObject(line)
		if r.Count == 0 && cause == nil && fields["body"] == nil && fields["url"] == nil {
			return submit.Usagef("%s is not in OpenAI's batch format, because line %d has neither url nor body: "+
				"to make prompts of its fields, set --prompt, as in --prompt '{text}'", r.inputName(), line.Number)
		}
		row := &Row{Number: line.Number}
		var seed *uint64
		if cause == nil {
			seed, cause = b.readCall(ctx, row, &object{fields: fields, names: names})
		} else {
			row.Call.CustomID = customIDOf(line.Text)
		}
		return r.add(ctx, row, seed, cause)
	})
}

// customIDOf returns the custom_id of a line that is invalid elsewhere, or nil if it cannot be read.
func customIDOf(line string) (id *string) {
	var fields map[string]jsontext.Value
	if json.Unmarshal([]byte(line), &fields, jsontext.AllowInvalidUTF8(true)) != nil || json.Unmarshal(fields["custom_id"], &id) != nil {
		return nil
	}
	return id
}

// readCall sets the requests of a row, and returns its seed if it has one. An error is the cause of the row's failure.
func (b *batchReader) readCall(ctx context.Context, row *Row, line *object) (seed *uint64, err error) {
	var id, url string
	var body jsontext.Value
	method := "POST"
	if line.take("custom_id", "a string", &id) && line.err == nil {
		row.Call.CustomID = &id
	}
	line.take("method", "a string", &method)
	line.take("url", "a string", &url)
	line.take("body", "an object", &body)
	if err := cmp.Or(line.check("a line of a batch file"), b.checkID(row)); err != nil {
		return nil, err
	}
	switch {
	case method != "POST":
		return nil, fmt.Errorf("the method is %.40q: want POST", method)
	case url == "":
		return nil, fmt.Errorf("the url is missing: want %s or %s", completionsURL, chatURL)
	case url != completionsURL && url != chatURL:
		return nil, unsupportedf("the url %.60q is not supported: want %s or %s", url, completionsURL, chatURL)
	}
	fields, err := newObject(body, "the body")
	if err != nil {
		return nil, err
	}
	var model string
	fields.take("model", "a string", &model)
	fields.take("seed", "a whole number from 0 to 2^64-1", &seed)
	if err := b.checkModel(model, row.Number); err != nil {
		return nil, err
	}
	if url == chatURL {
		return seed, b.readChat(ctx, row, fields)
	}
	return seed, b.readCompletion(row, fields)
}

func (b *batchReader) checkID(row *Row) error {
	if row.Call.CustomID == nil {
		return fmt.Errorf("line %d has no custom_id", row.Number)
	}
	id := digestOf([]byte(*row.Call.CustomID))
	if earlier, ok := b.idLines[id]; ok {
		return fmt.Errorf("line %d repeats the custom_id of line %d", row.Number, earlier)
	}
	b.idLines[id] = row.Number
	return nil
}

// checkModel refuses a file that is meant for several models, because one would answer for all of them.
func (b *batchReader) checkModel(name string, line int) error {
	if b.modelName == "" {
		b.modelName = name
		b.modelLine = line
	}
	if name != "" && name != b.modelName {
		return unsupportedf("the model is %.60q, but that of line %d is %.60q: a run has only one", name, b.modelLine, b.modelName)
	}
	return nil
}

// takeSampling reads the fields that both endpoints have. maxTokens is the endpoint's default.
func takeSampling(row *Row, body *object, maxTokens int) Sampling {
	s := Sampling{MaxTokens: maxTokens, Temperature: 1, TopP: 1}
	row.Call.Answers = 1
	row.HasDefaultLimit = !body.take("max_tokens", "a whole number", &s.MaxTokens)
	body.take("n", "a whole number", &row.Call.Answers)
	body.take("temperature", "a number", &s.Temperature)
	body.take("top_p", "a number", &s.TopP)
	body.take("top_k", "a whole number", &s.TopK)
	if s.TopK == -1 { // vLLM's clients write this for all tokens.
		s.TopK = 0
	}
	if body.fields["stop"].Kind() == '"' {
		s.Stop = make([]string, 1)
		body.take("stop", "a string", &s.Stop[0])
	} else {
		body.take("stop", "a string or a list of strings", &s.Stop)
	}
	return s
}

// checkSettings checks the ranges of the fields that both endpoints have. field is the name of alternatives.
func checkSettings(row *Row, s *Sampling, field string, alternatives int) error {
	switch {
	case row.Call.Answers < 1 || row.Call.Answers > maxAnswers:
		return fmt.Errorf("n is %d: want 1 to %d", row.Call.Answers, maxAnswers)
	case alternatives < 0 || alternatives > interpreter.MaxAlternatives:
		return fmt.Errorf("%s is %d: want 0 to %d", field, alternatives, interpreter.MaxAlternatives)
	}
	return s.check(func(field string) string { return field })
}

func (b *batchReader) readCompletion(row *Row, body *object) error {
	var prompt jsontext.Value
	var alternatives int
	s := takeSampling(row, body, completionMaxTokens)
	hasLogProbs := body.take("logprobs", "a whole number", &alternatives)
	body.take("echo", "true or false", &row.Call.Echo)
	body.take("prompt", "a JSON value", &prompt)
	if err := cmp.Or(body.check(completionsURL), checkSettings(row, &s, "logprobs", alternatives)); err != nil {
		return err
	}
	prompts, err := b.readPrompts(row, prompt)
	if err != nil {
		return err
	}
	for _, tokens := range prompts {
		request := s.request(tokens)
		request.LogProbs = hasLogProbs
		request.Alternatives = alternatives
		if hasLogProbs && row.Call.Echo {
			request.Scored = max(0, len(tokens)-1)
		}
		row.Requests = append(row.Requests, slices.Repeat([]interpreter.Request{request}, row.Call.Answers)...)
	}
	return nil
}

var errPrompt = fmt.Errorf("prompt must be a string, a list of token ids, or a list of 1 to %d of either", maxPrompts)

// readPrompts returns the tokens of each prompt. Tokens that are given are used as they are.
func (b *batchReader) readPrompts(row *Row, field jsontext.Value) (prompts [][]int32, err error) {
	var list []jsontext.Value
	if json.Unmarshal(field, &list) != nil || len(list) > 0 && list[0].Kind() == '0' {
		list = []jsontext.Value{field}
	}
	if len(list) == 0 || len(list) > maxPrompts {
		return nil, errPrompt
	}
	for _, prompt := range list {
		var tokens []int32
		switch kind := prompt.Kind(); {
		case kind != list[0].Kind():
			err = errPrompt
		case kind == '"':
			text := fieldValue(prompt).Text
			row.Call.Prompts = append(row.Call.Prompts, text)
			tokens, err = b.model.encode(text)
		default:
			tokens, err = b.readTokens(prompt)
		}
		if err != nil {
			return nil, err
		}
		prompts = append(prompts, tokens)
	}
	return prompts, nil
}

func (b *batchReader) readTokens(list jsontext.Value) (tokens []int32, err error) {
	var ids []*int64 // A null must not become the token 0.
	if json.Unmarshal(list, &ids) != nil || len(ids) == 0 || slices.Contains(ids, nil) {
		return nil, errPrompt
	}
	for _, id := range ids {
		if *id < 0 || *id >= int64(b.model.Vocabulary) {
			return nil, fmt.Errorf("the prompt has the token %d, but the model's are 0 to %d", *id, b.model.Vocabulary-1)
		}
		tokens = append(tokens, int32(*id))
	}
	return tokens, nil
}

func (b *batchReader) readChat(ctx context.Context, row *Row, body *object) error {
	var list []jsontext.Value
	var given chat.Variables
	var hasLogProbs bool
	var alternatives, limit int
	row.Call.IsChat = true
	s := takeSampling(row, body, DefaultMaxTokens)
	hasLimit := body.take("max_completion_tokens", "a whole number", &limit)
	body.take("logprobs", "true or false", &hasLogProbs)
	body.take("top_logprobs", "a whole number", &alternatives)
	body.take("chat_template_kwargs", "an object", &given)
	body.take("messages", "a list", &list)
	if err := body.check(chatURL); err != nil {
		return err
	}
	switch {
	case hasLimit && !row.HasDefaultLimit && limit != s.MaxTokens:
		return errors.New("max_tokens and max_completion_tokens differ: remove one of them")
	case alternatives > 0 && !hasLogProbs:
		return errors.New("top_logprobs requires that logprobs is true")
	case hasLimit:
		s.MaxTokens = limit
		row.HasDefaultLimit = false
	}
	if err := checkSettings(row, &s, "top_logprobs", alternatives); err != nil {
		return err
	}
	messages, err := readMessages(list)
	if err != nil {
		return err
	}
	prompt, err := b.model.render(ctx, messages, given)
	if err != nil {
		return err
	}
	tokens, err := b.model.encode(prompt)
	request := s.request(tokens)
	request.LogProbs = hasLogProbs
	request.Alternatives = alternatives
	row.Requests = slices.Repeat([]interpreter.Request{request}, row.Call.Answers)
	return err
}

func readMessages(list []jsontext.Value) (messages []chat.Message, err error) {
	if len(list) == 0 {
		return nil, errors.New("messages is missing or empty")
	}
	for i, value := range list {
		subject := fmt.Sprint("message ", i+1)
		fields, err := newObject(value, subject)
		if err != nil {
			return nil, err
		}
		var m chat.Message
		var content jsontext.Value
		fields.take("role", "a string", &m.Role)
		fields.take("content", "a JSON value", &content)
		kind := "text"
		fields.take("type", "a string", &kind) // lm-evaluation-harness adds this field.
		if kind != "text" {
			return nil, unsupportedf("the type %.40q of %s is not supported: want text", kind, subject)
		}
		if err := fields.check(subject); err != nil {
			return nil, err
		}
		// Many templates leave out a message whose role they do not know.
		if !slices.Contains([]string{"system", "user", "assistant"}, m.Role) {
			return nil, unsupportedf("the role %.40q of %s is not supported: want system, user or assistant", m.Role, subject)
		}
		m.Content, err = readContent(content, subject)
		if err != nil {
			return nil, err
		}
		messages = append(messages, m)
	}
	return messages, nil
}

// readContent returns the text of a message. It joins several parts with line breaks, as llama.cpp and vLLM do.
func readContent(content jsontext.Value, subject string) (string, error) {
	if content.Kind() == '"' {
		return fieldValue(content).Text, nil
	}
	malformed := fmt.Errorf("the content of %s must be a string or a list of text parts", subject)
	var parts []jsontext.Value
	if json.Unmarshal(content, &parts) != nil {
		return "", malformed
	}
	texts := make([]string, len(parts))
	for i, part := range parts {
		var kind string
		fields, err := newObject(part, subject)
		if err != nil || !fields.take("type", "a string", &kind) {
			return "", malformed
		}
		if kind != "text" {
			return "", unsupportedf("content of the type %.40q is not supported: want text", kind)
		}
		if !fields.take("text", "a string", &texts[i]) {
			return "", malformed
		}
		if err := fields.check(subject); err != nil {
			return "", err
		}
	}
	return strings.Join(texts, "\n"), nil
}
