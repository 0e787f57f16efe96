package generation

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/interpreter"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/textmodel"
)

// A control token adds nothing to an answer, but a stop string may name one, as "<|im_start|>user" does. Where stop strings are
// matched, each such token therefore stands for a mark that no ordinary text contains. Its name would not do, because the stop
// string ">" would match a part of it. The text without marks is searched too, because it becomes the answer.

// maxStops limits the stop strings of a user. A job may receive each of them a second time, with marks.
const maxStops = interpreter.MaxStops / 2

// A stopMatcher finds stop strings in the same way as a job does.
type stopMatcher struct {
	vocabulary *textmodel.Vocabulary
	pieces     []string          // those of the vocabulary, with the marks
	marker     *strings.Replacer // replaces the names of control tokens with their marks
}

// markOf writes the ID of a token in hexadecimal, with digits that Unicode reserves for a program's internal use.
func markOf(id int32) string {
	const zero = '\ufdd0'
	mark := []rune{interpreter.MarkStart}
	for shift := 0; shift < 24; shift += 4 {
		mark = append(mark, zero+id>>shift&15)
	}
	return string(mark)
}

func newStopMatcher(v *textmodel.Vocabulary) stopMatcher {
	m := stopMatcher{vocabulary: v, pieces: slices.Clone(v.Pieces())}
	var controls []int32
	for id := range int32(len(m.pieces)) {
		if m.pieces[id] == "" && v.Name(id) != "" {
			controls = append(controls, id)
		}
	}
	// The replacer prefers its first argument that matches, and the tokenizer prefers the longest name.
	slices.SortStableFunc(controls, func(a, b int32) int { return cmp.Compare(len(v.Name(b)), len(v.Name(a))) })
	var pairs []string
	for _, id := range controls {
		m.pieces[id] = markOf(id)
		pairs = append(pairs, v.Name(id), m.pieces[id])
	}
	m.marker = strings.NewReplacer(pairs...)
	return m
}

// forJob returns the stop strings for a job. They also stay as they are, because a model can spell a name in ordinary tokens.
func (m stopMatcher) forJob(stops []string) ([]string, error) {
	all := slices.Clip(stops)
	for _, stop := range stops {
		marked := m.marker.Replace(stop)
		if len(marked) > interpreter.MaxStopBytes {
			return nil, fmt.Errorf("the stop string %.60q is too long for its special tokens: shorten it", stop)
		}
		if marked != stop {
			all = append(all, marked)
		}
	}
	return all, nil
}

// textBefore returns the part of the tokens' text before the first of a job's stop strings, or all of it.
func (m stopMatcher) textBefore(text string, tokens []int32, stops []string) string {
	var marked strings.Builder
	for _, id := range tokens {
		marked.WriteString(m.pieces[id])
	}
	length, left := 0, firstStop(marked.String(), stops)
	for _, id := range tokens {
		length += min(left, len(m.vocabulary.Pieces()[id]))
		left -= min(left, len(m.pieces[id]))
	}
	return text[:min(length, firstStop(text, stops))]
}

// firstStop returns the position of the first stop string in a text, or its length.
func firstStop(text string, stops []string) int {
	first := len(text)
	for _, stop := range stops {
		if at := strings.Index(text, stop); at >= 0 {
			first = min(first, at)
		}
	}
	return first
}
