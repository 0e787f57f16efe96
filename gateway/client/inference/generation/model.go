package generation

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/chat"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/textmodel"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// A chat template is refused once it has failed maxSlowFailures times, each after more than slowFailure.
const (
	maxSlowFailures = 3
	slowFailure     = 2 * time.Second
)

// A Model is a language model with its tokenizer and chat template. It is not safe for concurrent use.
type Model struct {
	*plan.Decoder
	Name string // for the output

	vocabulary *textmodel.Vocabulary
	pieces     []string // the bytes that each token adds to a text

	templateSource string
	template       *chat.Template // nil until it is needed
	templateErr    error
	slowFailures   []error // of the template
}

// NewModel reads a GGUF file. The weights of its decoder refer to data. The caller must close the model.
func NewModel(name string, data []byte) (*Model, error) {
	if !gguf.Is(data) {
		return nil, errors.New("this is not a GGUF file; for an ONNX network, use shardy infer")
	}
	f, err := gguf.Parse(data)
	if err != nil {
		return nil, err
	}
	if err := plan.CheckArchitecture(f); err != nil {
		return nil, err
	}
	m := &Model{Name: name}
	m.vocabulary, err = textmodel.ReadVocabulary(f)
	if err != nil {
		return nil, err
	}
	m.pieces = m.vocabulary.Pieces()
	m.Decoder, err = plan.NewDecoder(f, m.pieces, m.vocabulary.EndTokens())
	if err != nil {
		return nil, err
	}
	m.templateSource, err = f.String("tokenizer.chat_template", "")
	return m, err
}

// Close releases the chat template.
func (m *Model) Close() error {
	if m.template == nil {
		return nil
	}
	return m.template.Close()
}

// HasTemplate reports whether the file has a chat template.
func (m *Model) HasTemplate() bool { return m.templateSource != "" }

// openTemplate prepares the chat template. Its error is an [unsupportedError].
func (m *Model) openTemplate() error {
	switch {
	case m.template != nil || m.templateErr != nil:
	case !m.HasTemplate():
		m.templateErr = unsupportedf("%s has no chat template: give it plain prompts", m.Name)
	default:
		begin, _ := m.vocabulary.Begin()
		template, err := chat.New(m.templateSource, m.tokenName(begin), m.tokenName(m.vocabulary.End()))
		if err != nil {
			m.templateErr = unsupportedf("%s: %w", m.Name, err)
			break
		}
		m.template = template
	}
	return m.templateErr
}

// render returns the prompt for the next answer in a conversation.
func (m *Model) render(ctx context.Context, messages []chat.Message, variables map[string]any) (string, error) {
	if err := m.openTemplate(); err != nil {
		return "", err
	}
	begin := time.Now()
	prompt, err := m.template.Render(ctx, messages, variables)
	if err != nil && time.Since(begin) > slowFailure {
		m.slowFailures = append(m.slowFailures, err)
	}
	return prompt, err
}

// checkTemplateSpeed refuses a template that keeps running into its time limit. It could otherwise take that long for
// every row.
func (m *Model) checkTemplateSpeed() error {
	if len(m.slowFailures) < maxSlowFailures {
		return nil
	}
	return submit.Refusedf("%s: %w", m.Name, m.slowFailures[0])
}

// encode returns the tokens of a prompt. If the model's texts begin with a special token, the prompt has it once,
// whether or not a template has written it. No end token is appended, because the text is to be continued.
func (m *Model) encode(prompt string) ([]int32, error) {
	tokens, err := m.vocabulary.Encode(prompt, textmodel.EncodeOptions{ParseSpecial: true})
	if err != nil {
		return nil, fmt.Errorf("the prompt cannot be tokenised: %w", err)
	}
	if begin, isAdded := m.vocabulary.Begin(); isAdded && (len(tokens) == 0 || tokens[0] != begin) {
		tokens = append([]int32{begin}, tokens...)
	}
	return tokens, nil
}

// decode returns the bytes of a text, which need not be valid UTF-8.
func (m *Model) decode(tokens []int32) string {
	var text strings.Builder
	for _, id := range tokens {
		text.WriteString(m.piece(id))
	}
	return text.String()
}

// piece returns the bytes that a token adds to a text.
func (m *Model) piece(id int32) string { return m.pieces[id] }

// tokenName returns the spelling of a token in the vocabulary, or "" if that has no such token.
func (m *Model) tokenName(id int32) string {
	if id < 0 || int(id) >= len(m.pieces) {
		return ""
	}
	return m.vocabulary.Name(id)
}
