// Package chat turns a conversation into a prompt with a model's Jinja template.
package chat

import (
	"context"
	"errors"
)

// A Message is one turn of a conversation.
type Message struct{ Role, Content string }

// A Template is a model's chat template.
type Template struct{}

// New compiles a template.
func New(source, bosToken, eosToken string) (*Template, error) { return nil, errors.ErrUnsupported }

// Render returns the prompt that asks for the next message.
func (t *Template) Render(ctx context.Context, messages []Message, variables map[string]any) (string, error) {
	return "", errors.ErrUnsupported
}

// Close releases the template's resources.
func (t *Template) Close() error { return nil }
