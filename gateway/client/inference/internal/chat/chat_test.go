package chat

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

func TestMain(m *testing.M) { soaktest.MainWithLeakCheck(m) }

func mustCompile(t *testing.T, source string) *Template {
	t.Helper()
	template, err := New(source, "<s>", "</s>")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = template.Close() })
	return template
}

func user(content string) []Message { return []Message{{Role: "user", Content: content}} }

func checkPrompt(t *testing.T, template *Template, content, want string) {
	t.Helper()
	got, err := template.Render(t.Context(), user(content), nil)
	if err != nil || got != want {
		t.Errorf("got %q and the error %v, want %q", got, err, want)
	}
}

func checkError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got the error %v, want one with %q", err, want)
	}
}

// examples are rendered with exampleMessages. TestPromptsEqualJinja2 checks them against the reference.
var examples = []struct {
	name, source string
	variables    Variables
	want         string
}{
	{
		name: "turns",
		source: "{{ bos_token }}{% for m in messages %}[{{ m.role }}]{{ m['content'] | trim + eos_token }}{% endfor %}" +
			"{% if add_generation_prompt %}[assistant]{% endif %}",
		want: "<s>[system]Be brief.</s>[user]<é> & {{ 1 }}</s>[assistant]",
	},
	{name: "blocks", source: "{% for m in messages %}\n  {% if true %}\n{{ m.role }}\n  {% endif %}\n{% endfor %}", want: "system\nuser\n"},
	{name: "line breaks", source: "a\r\nb\rc\n\n", want: "a\nb\nc\n"},
	{name: "tojson", source: "{{ messages[1] | tojson }}", want: `{"role": "user", "content": "<é> & {{ 1 }}"}`},
	{name: "no tools", source: "{{ tools is none }} {{ documents is none }}", want: "True True"},
	{name: "no date", source: "{% if strftime_now is defined %}{{ strftime_now('%Y') }}{% else %}fixed{% endif %}", want: "fixed"},
	{
		name:      "variables",
		source:    "{{ enable_thinking is false }} {{ n }} {{ x }} {{ object | tojson }}",
		variables: Variables{"enable_thinking": []byte("false"), "n": []byte("3"), "x": []byte("0.5"), "object": []byte(`{"a":[1],"b":null}`)},
		want:      `True 3 0.5 {"a": [1], "b": null}`,
	},
	{
		name: "namespace",
		source: "{% set ns = namespace(last=-1) %}{% for m in messages[::-1] %}{% if m.content.startswith('<') %}" +
			"{% set ns.last = messages|length - 1 - loop.index0 %}{% endif %}{% endfor %}{{ ns.last }}",
		want: "1",
	},
}

var exampleMessages = []Message{{Role: "system", Content: "\u00a0Be brief.\n"}, {Role: "user", Content: "<é> & {{ 1 }}"}}

func TestExamples(t *testing.T) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			got, err := mustCompile(t, e.source).Render(t.Context(), exampleMessages, e.variables)
			if err != nil || got != e.want {
				t.Errorf("got %q and the error %v, want %q", got, err, e.want)
			}
		})
	}
}

func TestPromptsDoNotDependOnEarlierOnes(t *testing.T) {
	template := mustCompile(t, "{% set l = [] %}{% set d = {} %}{{ l }}{{ d }}{{ seen }}"+
		"{% set _ = l.append(1) %}{% set _ = d.update({'a': 1}) %}{% set seen = 1 %}")
	for range 3 {
		checkPrompt(t, template, "", "[]{}")
	}
}

func TestConcurrentCallsReceiveTheirOwnPrompts(t *testing.T) {
	template := mustCompile(t, "{{ messages[0].content }}")
	var group sync.WaitGroup
	for i := range 20 {
		group.Go(func() { checkPrompt(t, template, fmt.Sprint(i), fmt.Sprint(i)) })
	}
	group.Wait()
}

func TestInvalidTemplatesAreRefused(t *testing.T) {
	for _, c := range []struct{ source, want string }{
		{source: "{% if true %}", want: "invalid or not supported"},
		{source: "{% include 'chat.go' %}", want: "include"},
		{source: "{% import 'chat.go' as x %}", want: "import"},
		{source: "{% extends 'chat.go' %}", want: "extends"},
		{source: "{{ " + strings.Repeat("(", 100_000) + "1" + strings.Repeat(")", 100_000) + " }}", want: "nested too deeply"},
		{source: strings.Repeat("x", maxSourceBytes+1), want: "at most 1048576"},
	} {
		_, err := New(c.source, "", "")
		checkError(t, err, c.want)
	}
}

const endlessLoop = "{% set r = range(1000) %}{% for a in r %}{% for b in r %}{% for c in r %}{% for d in r %}" +
	"{% endfor %}{% endfor %}{% endfor %}{% endfor %}"

// onRequest returns a template that runs source for the message "fail", and otherwise prints "ok".
func onRequest(source string) string {
	return "{% if messages[0].content == 'fail' %}" + source + "{% endif %}ok"
}

func TestTemplateIsUsableAfterAFailure(t *testing.T) {
	for _, c := range []struct{ name, source, want string }{
		{name: "exception", source: "{{ raise_exception('roles must\x1balternate') }}", want: "roles must alternate"},
		{name: "empty exception", source: "{{ raise_exception('') }}", want: "without a message"},
		{name: "long exception", source: "{{ raise_exception('x' * 100000) }}", want: "xxx"},
		{name: "date", source: "{{ strftime_now('%Y') }}", want: "current date (strftime_now)"},
		{name: "random", source: "{{ [1, 2] | random }}", want: "random"},
		{name: "recursion", source: "{% macro f() %}{{ f() }}{% endmacro %}{{ f() }}", want: "calls itself"},
		{name: "long list", source: "{{ range(10000000000) | length }}", want: "128 MiB"},
		{
			name:   "doubling",
			source: "{% set ns = namespace(s='x') %}{% for i in range(60) %}{% set ns.s = ns.s + ns.s %}{% endfor %}",
			want:   "128 MiB",
		},
		{name: "one allocation", source: "{{ ('x' * 1000000) | replace('x', 'y' * 1000000) }}", want: "128 MiB"},
		{name: "one smaller allocation", source: "{{ ('x' * 2000) | replace('x', 'y' * 1000000) }}", want: "128 MiB"},
		{name: "long prompt", source: "{{ 'x' * 9000000 }}", want: "at most 8388608"},
	} {
		t.Run(c.name, func(t *testing.T) {
			// On a slow machine, the usual time limit could be reached before the limit under test.
			template, err := newTemplate(definition{Source: onRequest(c.source), TimeLimit: 5 * time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			defer template.Close()
			_, err = template.Render(t.Context(), user("fail"), nil)
			checkError(t, err, c.want)
			if length := len(fmt.Sprint(err)); length > 2*maxErrorRunes {
				t.Errorf("the error has %d bytes", length)
			}
			checkPrompt(t, template, "", "ok")
		})
	}
}

func TestEndlessTemplateIsStopped(t *testing.T) {
	template, err := newTemplate(definition{Source: endlessLoop, TimeLimit: 500 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer template.Close()
	_, err = template.Render(t.Context(), nil, nil)
	if !errors.Is(err, ErrTooSlow) {
		t.Errorf("got the error %v", err)
	}
}

func TestContextStopsRendering(t *testing.T) {
	template := mustCompile(t, onRequest(endlessLoop))
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := template.Render(ctx, user("fail"), nil); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got the error %v, want the context's", err)
	}
	checkPrompt(t, template, "", "ok")
}

func TestReservedVariablesAreRefused(t *testing.T) {
	_, err := mustCompile(t, "").Render(t.Context(), nil, Variables{"add_generation_prompt": []byte("false")})
	checkError(t, err, `"add_generation_prompt" cannot be set`)
}

func TestClosedTemplateFails(t *testing.T) {
	template := mustCompile(t, "")
	checkPrompt(t, template, "", "")
	if err := template.Close(); err != nil {
		t.Fatal(err)
	}
	_, err := template.Render(t.Context(), nil, nil)
	checkError(t, err, "closed")
}
