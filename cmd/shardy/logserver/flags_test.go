package logserver

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/esdbserver"
)

func TestReadUsers(t *testing.T) {
	name := filepath.Join(t.TempDir(), "users.json")
	const two = "[{\"name\": \"ann\", \"hash\": \"h\", \"role\": \"writer\"},\n {\"name\": \"bob\", \"role\": \"reader\"}]"
	for text, want := range map[string]string{
		two: "", "\ufeff" + strings.ReplaceAll(two, "\n", "\r\n"): "",
		two + "\n" + two: "line 3, column 1: unexpected data after the JSON value",
		`[{"name": "ann", "role": "reader", "role": "cluster"}]`: `duplicate field "role"`,
		`[{"name": "ann", "rights": "all"}]`:                     `unknown field "rights"`,
		`[{"name": "ann", "role": "king"}]`:                      "ann",
		"[]":                                                     "contains no users",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		users, err := readUsers(name)
		if want == "" {
			writer, rerr := esdbserver.ParseRole("writer")
			if err != nil || rerr != nil || len(users) != 2 || users[0].Role != writer || users[1].Name != "bob" {
				t.Errorf("%s: %v, %v", text, users, err)
			}
			continue
		}
		if !errors.Is(err, ErrFlags) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
