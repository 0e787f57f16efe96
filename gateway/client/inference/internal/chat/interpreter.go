package chat

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"

	"github.com/ardanlabs/jinja"
)

// reservedVariables cannot be set by the caller.
var reservedVariables = []string{"messages", "add_generation_prompt", "strftime_now"}

// An interpreter renders a compiled template without any limits, so only the child process may use it.
type interpreter struct {
	definition
	template *jinja.Template
}

func compile(d definition) (*interpreter, error) {
	// Jinja2 normalises line breaks and drops the last one, but the library does neither.
	source := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(d.Source)
	template, err := jinja.Compile(strings.TrimSuffix(source, "\n"))
	if err != nil {
		return nil, err
	}
	return &interpreter{definition: d, template: template}, nil
}

func (in *interpreter) render(c conversation) (string, error) {
	var variables map[string]any
	decoder := json.NewDecoder(bytes.NewReader(c.Variables))
	decoder.UseNumber() // A template prints 1 and 1.0 differently.
	if err := decoder.Decode(&variables); err != nil {
		return "", err
	}
	values := map[string]jinja.Value{
		"messages":              messageList(c.Messages),
		"add_generation_prompt": jinja.NewBool(true),
		"tools":                 jinja.None(),
		"documents":             jinja.None(),
		// This hides the library's function, which reads the clock. Llama 3.2 then uses a fixed date.
		"strftime_now": jinja.Undefined(),
	}
	if in.BOSToken != "" {
		values["bos_token"] = jinja.NewString(in.BOSToken)
	}
	if in.EOSToken != "" {
		values["eos_token"] = jinja.NewString(in.EOSToken)
	}
	for name, value := range variables {
		values[name] = jinja.FromGoValue(value)
	}
	prompt, err := in.template.RenderValues(values)
	if err != nil && strings.Contains(err.Error(), "strftime_now") {
		return "", errors.New("it needs the current date (strftime_now), which would make the results impossible to reproduce: " +
			"write the prompt yourself instead of sending messages")
	}
	return prompt, err
}

// messageList keeps the role before the content, because a template can print a whole message.
func messageList(messages []Message) jinja.Value {
	list := make([]jinja.Value, len(messages))
	for i, m := range messages {
		list[i] = jinja.NewDict()
		list[i].AsDict().Set("role", jinja.NewString(m.Role))
		list[i].AsDict().Set("content", jinja.NewString(m.Content))
	}
	return jinja.NewList(list)
}
