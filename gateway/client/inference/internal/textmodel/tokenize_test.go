package textmodel

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/sugarme/tokenizer/spm"

	"github.com/shardy-network/orchestrator/events/soaktest"
)

var recordFile = flag.String("record", "testdata/reference.json.gz", "the output of testdata/record.py")

// A record holds tokenizers and the reference implementation's tokens for a list of texts.
type record struct {
	Texts []string
	Cases []struct {
		Name       string
		Tokenizer  json.RawMessage
		IDs, Types [][]int32
		Pairs      []struct {
			Texts               [2]int // indices
			Limit               int
			Strategy, Direction string
			IDs, Types          []int32 // nil if the pair cannot be truncated
		}
	}
}

func readRecord(t testing.TB) (r record) {
	t.Helper()
	data, err := os.ReadFile(*recordFile)
	if err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.NewDecoder(z).Decode(&r); err != nil || len(r.Cases) == 0 {
		t.Fatalf("%d cases: %v", len(r.Cases), err)
	}
	characters := []byte(spm.AsBase64(spm.NmtNfkc()))
	for i, c := range r.Cases {
		r.Cases[i].Tokenizer = bytes.ReplaceAll(c.Tokenizer, []byte("CHARACTER MAP"), characters)
	}
	return r
}

func mustParse(t testing.TB, data []byte) *Tokenizer {
	t.Helper()
	tok, err := ParseTokenizer(data)
	if err != nil {
		t.Fatal(err)
	}
	return tok
}

func TestTokensEqualTheReference(t *testing.T) {
	soaktest.SkipShort(t)
	r := readRecord(t)
	for _, c := range r.Cases {
		t.Run(c.Name, func(t *testing.T) {
			tok, wrong := mustParse(t, c.Tokenizer), 0
			for i, text := range r.Texts {
				e, err := tok.Encode(tok.MaxTokens, text)
				if err == nil && slices.Equal(e.IDs, c.IDs[i]) && slices.Equal(e.Types, c.Types[i]) {
					continue
				}
				if wrong++; wrong <= 3 {
					t.Errorf("%+q: %v\n got %v\nwant %v with the types %v", text, err, e, c.IDs[i], c.Types[i])
				}
			}
			if wrong > 0 {
				t.Errorf("%d of %d texts differ", wrong, len(r.Texts))
			}
		})
	}
}

func TestPairsEqualTheReference(t *testing.T) {
	r := readRecord(t)
	for _, c := range r.Cases {
		tok := mustParse(t, c.Tokenizer)
		if len(c.Pairs) == 0 {
			t.Errorf("%s has no pairs", c.Name)
		}
		for _, p := range c.Pairs {
			tok.strategy = p.Strategy
			tok.TruncatesLeft = p.Direction == "Left"
			e, err := tok.Encode(p.Limit, r.Texts[p.Texts[0]], r.Texts[p.Texts[1]])
			if !slices.Equal(e.IDs, p.IDs) || !slices.Equal(e.Types, p.Types) {
				t.Errorf("%s: got %v (%v), want %+v", c.Name, e, err, p)
			}
		}
	}
}

// An algorithm that is quadratic in the length of a word or of a run would not finish this test.
func TestLongRunsAreTruncated(t *testing.T) {
	soaktest.SkipShort(t)
	for _, c := range readRecord(t).Cases {
		if !slices.Contains([]string{"bert-uncased", "llama3", "llama2", "modernbert", "e5"}, c.Name) {
			continue
		}
		tok := mustParse(t, c.Tokenizer)
		for _, run := range []string{"a", " ", "\u0301"} {
			e, err := tok.Encode(8, strings.Repeat(run, 50_000)+strings.Repeat(" the fox", 8))
			if err != nil || !e.Truncated || len(e.IDs) != 8 {
				t.Errorf("%s, run of %+q: %d tokens, truncated %t, %v", c.Name, run, len(e.IDs), e.Truncated, err)
			}
		}
	}
}

const oneWord = `"model":{"type":"WordLevel","vocab":{"a":0},"unk_token":"a"}`

func splitBy(regex string) string {
	quoted, _ := json.Marshal(regex)
	return `{"pre_tokenizer":{"type":"Split","behavior":"Isolated","pattern":{"Regex":` + string(quoted) + `}},` + oneWord + `}`
}

var refusals = map[string]string{
	"[PAD]\n[UNK]\n":         "not a Hugging Face tokenizer",
	`{"do_lower_case":true}`: "it has no model",
	`{"normalizer":{"type":"ByteLevel"},"pre_tokenizer":{"type":"UnicodeScripts"},` + oneWord + `}`:                                 `.npz file` + "\n" + `the pre-tokenizer "UnicodeScripts" is not supported`,
	`{"normalizer":{"type":"Lowercase","locale":"tr"},` + oneWord + `}`:                                                             `unknown field "locale"`,
	`{"normalizer":{"type":"Precompiled","precompiled_charsmap":"/////w=="},` + oneWord + `}`:                                       "damaged",
	`{"normalizer":{"type":"NFC"},"pre_tokenizer":{"type":"Metaspace","replacement":"_","prepend_scheme":"first"},` + oneWord + `}`: `"first" only if`,
	`{"added_tokens":[{"id":7,"content":"b"}],` + oneWord + `}`:                                                                     "the vocabulary implies 1",
	`{"model":{"type":"BPE","dropout":0.1,"vocab":{},"merges":[]}}`:                                                                 "dropout of 0.1",
	`{"model":{"vocab":{"a":0},"merges":["a a"]}}`:                                                                                  `"aa", which is not in its vocabulary`,
	`{"model":{"vocab":{},"unk_token":"?","max_input_chars_per_word":9}}`:                                                           `"WordPiece" has the unk_token "?"`,
	`{"model":{"vocab":[["a",-1]],"unk_id":1}}`:                                                                                     `"Unigram" has 1 tokens and the unk_id 1`,
	splitBy(`^a`):          "has not been compared",
	splitBy(`\w+`):         "has not been compared",
	splitBy(`a{1,3}+`):     "has not been compared",
	splitBy(`[a-z&&[^b]]`): "has not been compared",
}

func TestUnsupportedFilesAreRefusedByName(t *testing.T) {
	for file, want := range refusals {
		if _, err := ParseTokenizer([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", file, err, want)
		}
	}
}

func FuzzTokenizer(f *testing.F) {
	for file := range refusals {
		f.Add([]byte(file), "a aa")
	}
	for _, c := range readRecord(f).Cases {
		if len(c.Tokenizer) < 1<<16 {
			f.Add([]byte(c.Tokenizer), "Crème  <mask> 今天 000")
		}
	}
	f.Fuzz(func(t *testing.T, file []byte, text string) {
		tok, err := ParseTokenizer(file)
		if err != nil {
			return
		}
		for _, texts := range [][]string{{text}, {text, text[len(text)/2:]}} {
			limit := tok.SpecialTokens(len(texts)) + 4
			e, err := tok.Encode(limit, texts...)
			if err == nil && (len(e.IDs) > limit || len(e.Types) != len(e.IDs)) {
				t.Errorf("%d tokens with a limit of %d", len(e.IDs), limit)
			}
		}
	})
}
