package interpreter

import (
	"bytes"
	"errors"
	"math"
	"slices"
	"testing"
)

var (
	twoRequests = []Request{{Tokens: []int32{1, 5}, Scored: 1, Alternatives: 1}, {Tokens: []int32{1}, MaxTokens: 2}}
	minusOne    = math.Float32bits(-1)
	twoResults  = []uint32{
		1, bestTokenRecord, 7, 0,
		0, otherTokenRecord, 5, minusOne, 6, minusOne,
		0, finishRecord, uint32(FinishLength), 0,
		1, finishRecord, uint32(FinishEndToken), 0,
	}
)

func TestImpossibleResultsAreRefused(t *testing.T) {
	read := func(words []uint32) ([]Result, error) {
		return ReadResults(bytes.NewReader(appendWords(nil, words...)), twoRequests, 10)
	}
	if r, err := read(twoResults); err != nil || r[0].Scored[0].Alternatives[0].ID != 6 || !r[1].Generated[0].IsBest {
		t.Fatalf("got %+v, %v", r, err)
	}
	for at, word := range map[int]uint32{0: 2, 1: 3, 2: 10, 6: 4, 7: math.Float32bits(1), 9: 0x7fc00000, 12: 1, 14: 0, 16: 0} {
		words := slices.Clone(twoResults)
		words[at] = word
		if _, err := read(words); !errors.Is(err, ErrMalformedResults) {
			t.Errorf("with %d as word %d: %v", word, at, err)
		}
	}
	for n := range twoResults {
		if _, err := read(twoResults[:n]); !errors.Is(err, ErrMalformedResults) {
			t.Errorf("with %d words: %v", n, err)
		}
	}
}

func FuzzReadResults(f *testing.F) {
	f.Add(appendWords(nil, twoResults...))
	f.Fuzz(func(t *testing.T, output []byte) {
		results, _ := ReadResults(bytes.NewReader(output), twoRequests, 10)
		for i, r := range results {
			if len(r.Generated) > twoRequests[i].MaxTokens || r.Finish != FinishOverflow && len(r.Scored) != twoRequests[i].Scored {
				t.Errorf("request %d has the result %+v", i, r)
			}
		}
	})
}
