// Package chat turns a conversation into a prompt with a model's Jinja template, as Hugging Face's transformers does.
//
// A prompt depends only on the template and its arguments. A template cannot read the clock, files or random numbers.
//
// The library is known to differ from Jinja2 in one way that a message can reveal: its filter trim keeps the control
// characters U+001C to U+001F, which Python regards as white space.
//
// A template is untrusted. The library that interprets it limits neither time, memory nor recursion, and a goroutine cannot
// be stopped from outside. Each template therefore runs in a child process of the same executable, which exits when it
// exceeds a limit (child.go).
package chat

import (
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"sync"
)

// maxSourceBytes limits the size of a template. Real ones have less than 30 KiB.
const maxSourceBytes = 1 << 20

// ErrTooSlow is the error of a template that has reached its time limit. Unlike the other errors, it depends on the machine.
var ErrTooSlow = errors.New("the chat template was stopped because it runs for too long")

// A Message is one turn of a conversation.
type Message struct{ Role, Content string }

// A Template is a model's chat template. It is safe for concurrent use, but renders one prompt at a time.
type Template struct {
	definition definition

	mu     sync.Mutex // guards the fields below, and is held while the child works
	child  *process   // nil after the child has ended, until the next call starts another
	closed bool
}

// New compiles a template. The tokens are the texts of the model's BOS and EOS, and are empty if it has none. The caller
// must close the result.
func New(source, bosToken, eosToken string) (*Template, error) {
	return newTemplate(definition{Source: source, BOSToken: bosToken, EOSToken: eosToken, TimeLimit: timeLimit})
}

func newTemplate(d definition) (*Template, error) {
	if len(d.Source) > maxSourceBytes {
		return nil, fmt.Errorf("the chat template has %d bytes, but at most %d are supported", len(d.Source), maxSourceBytes)
	}
	t := &Template{definition: d}
	if err := t.start(context.Background()); err != nil {
		return nil, err
	}
	return t, nil
}

// start starts a child and lets it compile the template.
func (t *Template) start(ctx context.Context) error {
	child, err := startProcess()
	if err != nil {
		return fmt.Errorf("start a process for the chat template: %w", err)
	}
	r, err := child.call(ctx, t.definition)
	if err != nil {
		return err
	}
	if r.Error != "" {
		child.stop()
		return fmt.Errorf("the chat template is invalid or not supported: %s", r.Error)
	}
	t.child = child
	return nil
}

// Variables has further values for a template, such as enable_thinking. They stay in JSON, because a template prints 1 and 1.0
// differently.
type Variables map[string]jsontext.Value

// Render returns the prompt that asks for the assistant's next message. The Template remains usable after an error.
func (t *Template) Render(ctx context.Context, messages []Message, variables Variables) (string, error) {
	for _, name := range reservedVariables {
		if _, ok := variables[name]; ok {
			return "", fmt.Errorf("the chat template's variable %q cannot be set", name)
		}
	}
	encoded, err := json.Marshal(variables)
	if err != nil {
		return "", fmt.Errorf("encode the chat template's variables: %w", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return "", errors.New("the chat template is closed")
	}
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	if t.child == nil {
		if err := t.start(ctx); err != nil {
			return "", err
		}
	}
	r, err := t.child.call(ctx, conversation{Messages: messages, Variables: encoded})
	if err != nil {
		t.child = nil
		return "", err
	}
	if r.Error != "" {
		return "", fmt.Errorf("the chat template failed: %s", r.Error)
	}
	return r.Prompt, nil
}

// Close waits for a running call of Render, and then stops the child process.
func (t *Template) Close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.child != nil {
		t.child.stop()
	}
	t.child = nil
	t.closed = true
	return nil
}
