package interpreter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
)

// This file has the input and the output of a language model's plan; see c/generate.h.

// These limits apply to a request.
const (
	MaxAlternatives = 20
	MaxStops        = 32
	MaxStopBytes    = 256 // of each stop string
)

// MarkStart begins the piece of a token that stands for no text. A stop string can match the text with or without such pieces.
const MarkStart = '\ufde0'

// A Request scores some of its own tokens, and then continues them. Its result depends on nothing else but the model.
type Request struct {
	Tokens    []int32 // There is at least one.
	Scored    int     // the number of tokens to score, from the end; less than len(Tokens)
	MaxTokens int     // the most tokens to generate; it may be 0

	// Temperature is 0 for the most likely token. Otherwise it divides the logits, of which the TopK highest remain, and
	// of those the fewest that have the share TopP. A TopK of 0 and a TopP of 1 keep all.
	Temperature float32
	TopK        int
	TopP        float32
	Seed        uint64

	LogProbs     bool     // Generated tokens get log-probabilities too.
	Alternatives int      // the number of most likely tokens to report with each log-probability
	Stop         []string // Generation ends with the token that completes one of these, none of which is empty.
}

// Positions returns the length of the context that the request may need.
func (r *Request) Positions() int { return len(r.Tokens) + r.MaxTokens }

// A Finish is the reason why a request has ended.
type Finish uint32

// These are the reasons.
const (
	FinishLength     Finish = iota // MaxTokens were generated.
	FinishEndToken                 // The last generated token is one that ends a text.
	FinishStopString               // The last generated token has completed a stop string.
	FinishOverflow                 // The model's numbers have left their range. The result has no tokens.
)

// A Result answers a request.
type Result struct {
	Scored, Generated []Token
	Finish            Finish
}

// A Token is a scored or generated token.
type Token struct {
	Candidate
	IsBest       bool        // A temperature of 0 would choose it.
	Alternatives []Candidate // the most likely first
}

// A Candidate has the natural logarithm of a token's probability, before temperature, top-k and top-p. That is 0 if it was not
// requested.
type Candidate struct {
	ID      int32
	LogProb float32
}

const (
	chunkHeadWords   = 2
	requestHeadWords = 11
	recordWords      = 4 // without the alternatives
)

// These are the kinds of a record in the output.
const (
	otherTokenRecord = iota
	bestTokenRecord
	finishRecord
)

// InputBytes returns an upper bound on the request's part of a chunk.
func (r *Request) InputBytes() int {
	n := 4 * (chunkHeadWords + requestHeadWords + len(r.Tokens))
	for _, stop := range r.Stop {
		n += 4 + len(stop)
	}
	return n
}

// OutputBytes returns an upper bound on the request's part of the output.
func (r *Request) OutputBytes() int {
	return 4 * (recordWords + (r.Scored+r.MaxTokens)*(recordWords+2*r.Alternatives))
}

// EncodeChunk returns the input of a job. A request reuses the computation of the tokens with which a recent one has begun, so
// requests with a common prefix should be neighbours.
func EncodeChunk(requests []Request) []byte {
	longest := 0
	for _, r := range requests {
		longest = max(longest, r.Positions())
	}
	chunk := appendWords(nil, uint32(len(requests)), uint32(longest))
	for _, r := range requests {
		logProbs := uint32(0)
		if r.LogProbs {
			logProbs = 1
		}
		chunk = appendWords(chunk, uint32(len(r.Tokens)), uint32(r.Scored), uint32(r.MaxTokens),
			math.Float32bits(r.Temperature), uint32(min(r.TopK, math.MaxInt32)), math.Float32bits(r.TopP), uint32(r.Seed), uint32(r.Seed>>32),
			logProbs, uint32(r.Alternatives), uint32(len(r.Stop)))
		for _, stop := range r.Stop {
			chunk = append(appendWords(chunk, uint32(len(stop))), stop...)
		}
		for _, token := range r.Tokens {
			chunk = appendWords(chunk, uint32(token))
		}
	}
	return chunk
}

func appendWords(b []byte, words ...uint32) []byte {
	for _, w := range words {
		b = binary.LittleEndian.AppendUint32(b, w)
	}
	return b
}

// ErrMalformedResults reports an output that the program cannot have written for its requests.
var ErrMalformedResults = errors.New("the output does not match its requests")

// ReadResults reads exactly the output of one chunk, and returns the results in the order of the requests. vocabulary is the
// number of the model's tokens. The output is untrusted.
func ReadResults(output io.Reader, requests []Request, vocabulary int) ([]Result, error) {
	results := make([]Result, len(requests))
	isFinished := make([]bool, len(requests))
	for open := len(requests); open > 0; {
		record, err := readWords(output, recordWords)
		if err != nil {
			return nil, err
		}
		i, kind := int(record[0]), record[1]
		if i >= len(requests) || isFinished[i] || kind > finishRecord {
			return nil, ErrMalformedResults
		}
		if kind == finishRecord {
			isFinished[i] = true
			open--
			err = results[i].finish(&requests[i], Finish(record[2]))
		} else {
			err = results[i].readToken(output, &requests[i], record, vocabulary)
		}
		if err != nil {
			return nil, err
		}
	}
	return results, nil
}

func readWords(r io.Reader, n int) ([]uint32, error) {
	words := make([]uint32, n)
	err := binary.Read(r, binary.LittleEndian, words)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: it ends too early", ErrMalformedResults)
	}
	return words, err
}

func (r *Result) readToken(output io.Reader, request *Request, record []uint32, vocabulary int) error {
	isScored := len(r.Scored) < request.Scored
	words := record[2:]
	if isScored || request.LogProbs {
		more, err := readWords(output, 2*min(request.Alternatives, vocabulary))
		if err != nil {
			return err
		}
		words = append(words, more...)
	}
	var all []Candidate
	for ; len(words) > 0; words = words[2:] {
		c := Candidate{ID: int32(words[0]), LogProb: math.Float32frombits(words[1])}
		if words[0] >= uint32(vocabulary) || !(c.LogProb <= 0 && c.LogProb >= -math.MaxFloat32) {
			return ErrMalformedResults
		}
		all = append(all, c)
	}
	token := Token{Candidate: all[0], IsBest: record[1] == bestTokenRecord, Alternatives: all[1:]}
	switch {
	case isScored && token.ID == request.Tokens[len(request.Tokens)-request.Scored+len(r.Scored)]:
		r.Scored = append(r.Scored, token)
	case !isScored && len(r.Generated) < request.MaxTokens:
		r.Generated = append(r.Generated, token)
	default:
		return ErrMalformedResults
	}
	return nil
}

func (r *Result) finish(request *Request, reason Finish) error {
	r.Finish = reason
	isComplete := false
	switch reason {
	case FinishLength:
		isComplete = len(r.Generated) == request.MaxTokens
	case FinishEndToken, FinishStopString:
		isComplete = len(r.Generated) > 0
	case FinishOverflow:
		*r = Result{Finish: reason} // The number of earlier tokens depends on the other requests.
		return nil
	}
	if !isComplete || len(r.Scored) != request.Scored {
		return ErrMalformedResults
	}
	return nil
}
