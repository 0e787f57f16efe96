package reload

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/operator"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// TokenSource returns the source that reloads a token file. current are the tokens in force, and install
// validates and replaces them.
func TokenSource(name string, current []operator.Token, install func([]operator.Token) error) Source {
	return Source{Name: "tokens", Files: []string{name}, Load: func() (*eventv1.ConfigReloaded, error) {
		tokens, err := ReadTokens(name)
		if err != nil {
			return nil, err
		}
		if err := install(tokens); err != nil {
			return nil, &InvalidTokensError{name, err}
		}
		change := Diff(byName(current), byName(tokens))
		current = tokens
		return change, nil
	}}
}

func byName(tokens []operator.Token) map[string]string {
	m := make(map[string]string, len(tokens))
	for _, t := range tokens {
		m[t.Name] = fmt.Sprintln(strings.ToLower(t.SHA256), t.Role, slices.Sorted(slices.Values(t.Tenants)), t.Expires.UnixMicro())
	}
	return m
}
