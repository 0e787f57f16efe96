package generation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/chat"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
	"github.com/shardy-network/orchestrator/gateway/client/submit/sweep"
)

// These are the positions in prompter.sources.
const (
	promptSource = iota
	systemSource
	firstChoiceSource
)

// A prompter makes the requests for the rows of a table.
type prompter struct {
	model           *Model
	options         *Options
	isChat          bool
	hasSystem       bool
	hasDefaultLimit bool
	variables       chat.Variables

	sources   []string // the values of the flags that may have placeholders
	templates []sweep.Template
	columns   []string // the values of the templates, in order
}

func newPrompter(m *Model, o *Options, f *submit.Request) (p *prompter, err error) {
	p = &prompter{
		model:           m,
		options:         o,
		isChat:          o.isChat(f),
		hasSystem:       f.IsGiven("system"),
		hasDefaultLimit: !f.IsGiven("max-tokens"),
		sources:         append([]string{o.Prompt, o.System}, o.Choices...),
	}
	if !f.IsGiven("prompt") {
		p.sources[promptSource] = "{" + lineColumn + "}"
	}
	if p.isChat {
		if err := m.openTemplate(); err != nil {
			return nil, submit.Refusedf("%w", err)
		}
	}
	p.variables, err = o.variables()
	return p, err
}

// usedColumns returns the columns that the parsed templates use.
func (p *prompter) usedColumns() (names []string) {
	for i, name := range p.columns {
		if slices.ContainsFunc(p.templates, func(t sweep.Template) bool { return t.Uses(i) }) {
			names = append(names, name)
		}
	}
	return names
}

// placeholders returns the texts in the flags that look like the names of columns.
func (p *prompter) placeholders() (names []string) {
	for _, source := range p.sources {
		names = append(names, sweep.Placeholders(source)...)
	}
	return names
}

// mentions reports whether a flag would have a placeholder for a further column.
func (p *prompter) mentions(name string) bool {
	return slices.ContainsFunc(p.sources, func(source string) bool {
		if !strings.Contains(source, "{"+name+"}") {
			return false
		}
		template, err := sweep.ParseTemplate(source, slices.Concat(p.columns, []string{name}))
		return err != nil || template.Uses(len(p.columns))
	})
}

// parse prepares the templates for a table with the given columns.
func (p *prompter) parse(columns []string) error {
	p.columns = columns
	for _, source := range p.sources {
		template, err := sweep.ParseTemplate(source, columns)
		if err != nil {
			return err
		}
		p.templates = append(p.templates, template)
	}
	return nil
}

// fill sets the requests of a row. An error is the cause of the row's failure.
func (p *prompter) fill(ctx context.Context, row *Row, values map[string]Value) (err error) {
	var cells, texts []string
	for _, name := range p.columns {
		cells = append(cells, values[name].Text)
	}
	for _, template := range p.templates {
		texts = append(texts, template.Fill(cells))
	}
	prompt := texts[promptSource]
	if p.isChat {
		var messages []chat.Message
		if p.hasSystem {
			messages = append(messages, chat.Message{Role: "system", Content: texts[systemSource]})
		}
		messages = append(messages, chat.Message{Role: "user", Content: prompt})
		prompt, err = p.model.render(ctx, messages, p.variables)
		if err != nil {
			return err
		}
	}
	tokens, err := p.model.encode(prompt)
	if err != nil {
		return err
	}
	if len(p.options.Choices) > 0 {
		row.Choices = texts[firstChoiceSource:]
		row.Requests, err = p.scoreChoices(prompt, tokens, row.Choices)
		return err
	}
	request := p.options.request(tokens)
	request.LogProbs = p.options.LogProbs
	row.Requests = []interpreter.Request{request}
	row.HasDefaultLimit = p.hasDefaultLimit
	return nil
}

// scoreChoices returns one request for each choice.
//
// A choice is tokenised together with its prompt, as the model has seen such texts in training. The end of the prompt may
// then become part of another token. All requests are therefore scored from the first position at which any differs from
// the prompt, which keeps their probabilities comparable.
func (p *prompter) scoreChoices(prompt string, promptTokens []int32, choices []string) ([]interpreter.Request, error) {
	requests := make([]interpreter.Request, len(choices))
	common := len(promptTokens)
	for i, choice := range choices {
		if strings.TrimSpace(choice) == "" {
			return nil, fmt.Errorf("choice %d is empty", i+1)
		}
		tokens, err := p.model.encode(p.join(prompt, choice))
		if err != nil {
			return nil, err
		}
		if len(tokens) > p.model.Context {
			return nil, fmt.Errorf("the prompt and the choice %.60q have %d tokens, but the model's context holds %d: shorten the prompt",
				choice, len(tokens), p.model.Context)
		}
		requests[i] = interpreter.Request{Tokens: tokens, TopP: 1}
		common = commonPrefix(promptTokens[:common], tokens)
	}
	if common == 0 {
		return nil, errors.New("the prompt has no token of its own, after which the choices could be scored")
	}
	for i := range requests {
		tokens := requests[i].Tokens[common:]
		requests[i].Scored = len(tokens)
		for j, other := range requests {
			if i != j && commonPrefix(tokens, other.Tokens[common:]) == len(tokens) {
				return nil, fmt.Errorf("the choice %.60q begins with all tokens of %.60q, so it can never be more likely: "+
					"make them differ, for example with a full stop after each", choices[j], choices[i])
			}
		}
	}
	return requests, nil
}

// join puts a space between a plain prompt and a choice, unless one of them has it. A chat template ends where the answer
// begins.
func (p *prompter) join(prompt, choice string) string {
	hasSpace := prompt != strings.TrimRightFunc(prompt, unicode.IsSpace) || choice != strings.TrimLeftFunc(choice, unicode.IsSpace)
	if p.isChat || prompt == "" || hasSpace {
		return prompt + choice
	}
	return prompt + " " + choice
}

// commonPrefix returns the number of tokens with which both lists begin.
func commonPrefix(a, b []int32) int {
	n := min(len(a), len(b))
	for i := range n {
		if a[i] != b[i] {
			return i
		}
	}
	return n
}
