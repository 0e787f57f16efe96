package generation

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/plan"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/chat"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/textmodel"
)

// A Model is a language model with its tokenizer and chat template. It is not safe for concurrent use.
type Model struct {
	*plan.Decoder
	Name string // for the output

	vocabulary *textmodel.Vocabulary
	stops      stopMatcher

	templateSource string
	template       *chat.Template // nil until it is needed
	templateErr    error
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
	m.stops = newStopMatcher(m.vocabulary)
	m.Decoder, err = plan.NewDecoder(f, m.stops.pieces, m.vocabulary.EndTokens())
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
		v := m.vocabulary
		template, err := chat.New(m.templateSource, v.Name(v.Begin()), v.Name(v.End()))
		if err != nil {
			m.templateErr = unsupportedf("%s: %w", m.Name, err)
			break
		}
		m.template = template
	}
	return m.templateErr
}

// render returns the prompt for the next answer in a conversation.
func (m *Model) render(ctx context.Context, messages []chat.Message, given chat.Variables) (string, error) {
	if err := m.openTemplate(); err != nil {
		return "", err
	}
	return m.template.Render(ctx, messages, given)
}

// encode returns the tokens of a prompt.
func (m *Model) encode(prompt string) ([]int32, error) {
	tokens, err := m.vocabulary.EncodePrompt(prompt)
	if err != nil {
		return nil, fmt.Errorf("the prompt cannot be tokenised: %w", err)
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
func (m *Model) piece(id int32) string { return m.vocabulary.Pieces()[id] }
