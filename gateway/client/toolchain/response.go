package toolchain

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/written"
)

const (
	maxResponseFiles = 1000 // A file may name itself.
	maxResponseBytes = 16 << 20
)

// expandResponseFiles replaces each argument @FILE with the words in that file.
func expandResponseFiles(args []string) ([]string, error) {
	for range maxResponseFiles {
		i := slices.IndexFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "@") })
		if i < 0 {
			return args, nil
		}
		text, err := written.File(args[i][1:], maxResponseBytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", args[i], err)
		}
		args = slices.Concat(args[:i], responseWords(text), args[i+1:])
	}
	return nil, fmt.Errorf("the arguments name %d response files, which is too many", maxResponseFiles)
}

// responseWords splits a text as GCC does. Unlike in a shell, a backslash also escapes within single quotes.
func responseWords(text []byte) (words []string) {
	var word []byte
	var quote byte
	var escaped, inWord bool
	for _, c := range text {
		switch {
		case escaped:
			word = append(word, c)
			escaped = false
		case c == '\\':
			escaped = true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote == 0 && c <= ' ':
			if inWord {
				words = append(words, string(word))
			}
			word = nil
			inWord = false
			continue
		default:
			word = append(word, c)
		}
		inWord = true
	}
	if inWord {
		words = append(words, string(word))
	}
	return words
}
