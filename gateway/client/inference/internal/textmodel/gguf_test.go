package textmodel

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf"
	"github.com/shardy-network/orchestrator/actors/workload/inference/gguf/gguftest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

var llamaTokenize = flag.String("llama-tokenize", "", "record "+llamaRecord+" with this `program` of llama.cpp")

// llamaRecord has the IDs that llama.cpp gives for each of the sampleTexts, by the name of the vocabulary.
const llamaRecord = "testdata/llama.json"

var sampleTexts = []string{
	"Hello world",
	" it's IT'S we'LL 'ſ",
	"a  b   \n\n  c\t\td \r\n e  ",
	"1 12 12345 x1٣½",
	"f(x);\n\n// a/b!\n/c",
	"HTTPServer éA ÉCOLE e\u0301",
	"Да 你好 हिन्दी 🦙",
	"a\u00a0b\u3000\u3000c\u0085\x1c\u200bd",
	"a\u1c89a a\U0002ebf0a", // Unicode 16 and 15.1 added these letters.
	"<s>a <think> b</s>c",
}

// A settings value is the metadata of a tokenizer, without the prefix of the keys.
type settings map[string]any

func (s settings) with(changes settings) settings {
	changed := maps.Clone(s)
	maps.Copy(changed, changes)
	maps.DeleteFunc(changed, func(_ string, value any) bool { return value == nil })
	return changed
}

func (s settings) file() []byte {
	f := gguftest.File{Metadata: map[string]any{"general.architecture": "llama"}}
	for key, value := range s {
		if !strings.Contains(key, ".") {
			key = keyPrefix + key
		}
		f.Metadata[key] = value
	}
	return f.Bytes()
}

func readFile(data []byte) (*Vocabulary, error) {
	f, err := gguf.Parse(data)
	if err != nil {
		return nil, err
	}
	return ReadVocabulary(f)
}

func mustRead(t testing.TB, data []byte) *Vocabulary {
	t.Helper()
	v, err := readFile(data)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// substrings returns the distinct sequences of 2 to 8 characters in the texts, with the shorter ones first.
func substrings(texts []string) (all []string) {
	for length := 2; length <= 8; length++ {
		for _, text := range texts {
			runes := []rune(text)
			for at := 0; at+length <= len(runes); at++ {
				s := string(runes[at : at+length])
				if !strings.ContainsAny(s, "<>") && !slices.Contains(all, s) {
					all = append(all, s)
				}
			}
		}
	}
	return all
}

// sampleVocabulary returns a vocabulary for a pre-tokenizer, or one of SentencePiece for "llama". Every short part of the
// sampleTexts is a token, so the IDs reveal where words end.
func sampleVocabulary(name string) settings {
	tokens := []string{"<unk>", "<s>", "</s>", "<think>"}
	types := []int32{2, 3, 3, 4}
	add := func(token string, kind tokenType) {
		tokens = append(tokens, token)
		types = append(types, int32(kind))
	}
	var texts []string
	if name == "llama" {
		for b := range 256 {
			add(fmt.Sprintf("<0x%02X>", b), byteToken)
		}
		for _, text := range sampleTexts {
			texts = append(texts, strings.ReplaceAll(" "+text, " ", visibleSpace))
		}
		for _, token := range append(strings.Split("▁abcde", ""), substrings(texts)...) {
			add(token, normalToken)
		}
		scores := make([]float32, len(tokens))
		for id := range scores {
			scores[id] = float32(id%7 - 3) // Equal scores are frequent.
		}
		return settings{"model": "llama", "tokens": tokens, "token_type": types, "scores": scores}
	}
	for b := range 256 {
		add(toByteAlphabet(string([]byte{byte(b)})), normalToken)
	}
	for _, text := range sampleTexts {
		texts = append(texts, toByteAlphabet(text))
	}
	var merges []string
	for _, token := range substrings(texts) {
		add(token, normalToken)
		for at := range token {
			if at > 0 && token != "Hello" { // Only a tokenizer that ignores merges finds this word.
				merges = append(merges, token[:at]+" "+token[at:])
			}
		}
	}
	return settings{
		"model": "gpt2", "pre": name, "tokens": tokens, "token_type": types, "merges": merges,
		"bos_token_id": uint32(1), "eos_token_id": uint32(2),
	}
}

func sampleNames() []string { return append(slices.Sorted(maps.Keys(presets)), "llama") }

func recordLlama(t *testing.T) {
	t.Helper()
	var lines []string
	for _, name := range sampleNames() {
		file := filepath.Join(t.TempDir(), "vocabulary.gguf")
		if err := os.WriteFile(file, sampleVocabulary(name).file(), 0o600); err != nil {
			t.Fatal(err)
		}
		var lists []string
		for _, text := range sampleTexts {
			out, err := exec.CommandContext(t.Context(), *llamaTokenize, "--ids", "--no-escape", "-m", file, "-p", text).Output()
			if err != nil {
				t.Fatal(err)
			}
			lists = append(lists, strings.Join(strings.Fields(string(out)), ""))
		}
		lines = append(lines, fmt.Sprintf("%q: [%s]", name, strings.Join(lists, ", ")))
	}
	if err := os.WriteFile(llamaRecord, []byte("{\n"+strings.Join(lines, ",\n")+"\n}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
}

func checkIDs(t *testing.T, encode func(string) ([]int32, error), text string, want ...int32) {
	t.Helper()
	got, err := encode(text)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%q: got %v and the error %v, want %v", text, got, err, want)
	}
}

func TestSampleVocabulariesEqualLlamaCpp(t *testing.T) {
	if *llamaTokenize != "" {
		recordLlama(t)
	}
	data, err := os.ReadFile(llamaRecord)
	if err != nil {
		t.Fatal(err)
	}
	var want map[string][][]int32
	if err := json.Unmarshal(data, &want); err != nil {
		t.Fatal(err)
	}
	for _, name := range sampleNames() {
		t.Run(name, func(t *testing.T) {
			if len(want[name]) != len(sampleTexts) {
				t.Fatal("the record is out of date: run the test with -llama-tokenize")
			}
			v := mustRead(t, sampleVocabulary(name).file())
			for i, text := range sampleTexts {
				ids := want[name][i]
				if v.addsBegin && strings.HasPrefix(text, "<s>") { // llama.cpp adds a second token that begins the text.
					ids = ids[1:]
				}
				checkIDs(t, v.EncodePrompt, text, ids...)
			}
		})
	}
}

func TestVocabularyTestsOfLlamaCppPass(t *testing.T) {
	const variable = "LANGUAGE_MODELS"
	if err := soaktest.Variable(variable); err != nil {
		t.Skip(err)
	}
	files, err := filepath.Glob(filepath.Join(os.Getenv(variable), "ggml-vocab-*.gguf"))
	if err != nil || files == nil {
		t.Fatalf("%s has no vocabularies: %v", variable, err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			read := func(suffix string) []byte {
				data, err := os.ReadFile(file + suffix)
				if err != nil {
					t.Fatal(err)
				}
				return data
			}
			v := mustRead(t, read(""))
			texts := strings.Split(string(read(".inp")), "\n__ggml_vocab_test__\n")
			lines := strings.Split(string(read(".out")), "\n")
			if len(texts) != len(lines) {
				t.Fatalf("there are %d texts and %d results", len(texts), len(lines))
			}
			for i, text := range texts {
				var want []int32
				if err := json.Unmarshal([]byte("["+strings.Join(strings.Fields(lines[i]), ",")+"]"), &want); err != nil {
					t.Fatal(err)
				}
				checkIDs(t, v.Encode, text, want...)
			}
		})
	}
}

var tinySentencePiece = settings{
	"model":      "llama",
	"tokens":     []string{"<unk>", "<s>", "</s>", "▁", "a", "▁a", "<0x0A>", "<think>", "[unused]", "<|im_end|>", "<|fim_pad|>", ""},
	"token_type": []int32{2, 3, 3, 1, 1, 1, 6, 4, 5, 4, 1, 1},
}

var tinyBPE = settings{"model": "gpt2", "pre": "qwen2", "tokens": []string{"Ġ", "a", "Ġa", "Ã"}, "merges": []string{"Ġ a"}}

func TestTokensAreDescribed(t *testing.T) {
	data := tinySentencePiece.with(settings{"eot_token_id": uint32(8), "eom_token_id": uint32(math.MaxUint32)}).file()
	v := mustRead(t, data)
	clear(data) // The vocabulary must not refer to the file.
	if want := []string{"", "", "", " ", "a", " a", "\n", "<think>", "", "", "", ""}; !slices.Equal(v.Pieces(), want) {
		t.Errorf("got the pieces %q, want %q", v.Pieces(), want)
	}
	for id, want := range map[int32]string{-1: "", 1: "<s>", 5: " a", 8: "", 9: "<|im_end|>", 12: ""} {
		if got := v.Name(id); got != want {
			t.Errorf("the token %d has the name %q, want %q", id, got, want)
		}
	}
	if want := []int32{2, 8, 9, 10}; !slices.Equal(v.EndTokens(), want) {
		t.Errorf("got the end tokens %v, want %v", v.EndTokens(), want)
	}
	if v.Begin() != 1 || v.End() != 2 {
		t.Errorf("got BOS %d and EOS %d", v.Begin(), v.End())
	}
	v = mustRead(t, tinyBPE.file())
	if want := []string{" ", "a", " a", "\xc3"}; !slices.Equal(v.Pieces(), want) {
		t.Errorf("got the pieces %q, want %q", v.Pieces(), want)
	}
	if v.Begin() != -1 || v.End() != -1 {
		t.Errorf("got BOS %d and EOS %d", v.Begin(), v.End())
	}
}

func TestSpecialTokensFollowTheSettings(t *testing.T) {
	v := mustRead(t, tinySentencePiece.file())
	checkIDs(t, v.EncodePrompt, "", 1)
	checkIDs(t, v.EncodePrompt, "<s>a", 1, 5)
	checkIDs(t, v.Encode, "a<think>a\n", 5, 7, 5, 6)
	checkIDs(t, v.Encode, "<|im_end|> a", 9, 3, 5)

	v = mustRead(t, tinySentencePiece.with(settings{"add_bos_token": false, "add_eos_token": true, "add_space_prefix": false}).file())
	checkIDs(t, v.EncodePrompt, "a a", 4, 5) // A prompt is continued, so it gets no end token.

	v = mustRead(t, tinySentencePiece.with(settings{"general.name": "Phi-3 Mini"}).file())
	checkIDs(t, v.Encode, "<|im_end|>\n a", 9, 5)
}

func TestTextsAreNeverShortenedSilently(t *testing.T) {
	for _, s := range []settings{tinySentencePiece, tinyBPE} {
		v := mustRead(t, s.file())
		for text, want := range map[string]string{"a é": "U+00E9", "a\xff": "not valid UTF-8"} {
			if _, err := v.Encode(text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s, %q: got the error %v, want one with %q", s["model"], text, err, want)
			}
		}
	}
}

func TestUnsupportedVocabulariesAreRefusedByName(t *testing.T) {
	var many []string
	for i := range maxSpecialBytes/maxSpecialTokenBytes + 1 {
		many = append(many, fmt.Sprintf("%*d", maxSpecialTokenBytes, i))
	}
	for want, s := range map[string]settings{
		"no tokenizer.ggml.model":        tinyBPE.with(settings{"model": nil}),
		`tokenizer "bert"`:               tinyBPE.with(settings{"model": "bert"}),
		"no tokenizer.ggml.pre":          tinyBPE.with(settings{"pre": nil}),
		`pre-tokenizer "default"`:        tinyBPE.with(settings{"pre": "default"}),
		"no tokenizer.ggml.tokens":       tinyBPE.with(settings{"tokens": nil}),
		"a list of strings":              tinyBPE.with(settings{"tokens": "a"}),
		"no tokenizer.ggml.merges":       tinyBPE.with(settings{"merges": nil}),
		`malformed merge "aa"`:           tinyBPE.with(settings{"merges": []string{"aa"}}),
		`merge with the token "aa"`:      tinyBPE.with(settings{"merges": []string{"a a"}}),
		`"a" twice`:                      tinyBPE.with(settings{"tokens": []string{"a", "a"}}),
		"4097 bytes":                     tinyBPE.with(settings{"tokens": []string{strings.Repeat("a", 4097)}}),
		"token_type has 1 elements":      tinyBPE.with(settings{"token_type": []int32{1}}),
		"type of a byte":                 tinyBPE.with(settings{"token_type": []int32{1, 6, 1, 1}}),
		"bos_token_id":                   tinyBPE.with(settings{"add_bos_token": true, "bos_token_id": uint32(4)}),
		"scores has 1 elements":          tinySentencePiece.with(settings{"scores": []float32{0}}),
		"not a number":                   tinySentencePiece.with(settings{"scores": slices.Repeat([]float32{float32(math.NaN())}, 12)}),
		"special token 0 has 257 bytes":  {"model": "llama", "tokens": []string{many[0] + "a", "b"}, "token_type": []int32{3, 3}},
		"special tokens have more than ": {"model": "llama", "tokens": many, "token_type": slices.Repeat([]int32{3}, len(many))},
	} {
		if _, err := readFile(s.file()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got the error %v, want one with %q", err, want)
		}
	}
}

// checkRoundTrip checks that the pieces of a text's tokens form the text. It requires a sample vocabulary.
func checkRoundTrip(t *testing.T, v *Vocabulary, text string) {
	t.Helper()
	ids, err := v.Encode(text)
	if err != nil {
		t.Fatalf("%.40q: %v", text, err)
	}
	var got strings.Builder
	for _, id := range ids {
		got.WriteString(v.Pieces()[id])
	}
	if _, ok := v.scheme.(*sentencePiece); ok && text != "" {
		text = " " + strings.ReplaceAll(text, visibleSpace, " ")
	}
	if got.String() != text {
		t.Errorf("%.40q became %.40q", text, got.String())
	}
}

// With the full size, an algorithm that takes quadratic time would exceed the timeout of the tests.
func TestLongRunsAreEncoded(t *testing.T) {
	count := soaktest.Size(2_000, 50_000, 1_000_000)
	for _, name := range []string{"llama", "smollm", "llama3", "tekken"} {
		v := mustRead(t, sampleVocabulary(name).file())
		for _, unit := range []string{" ", " \n", "l", "T", "é", "éA", "1", "!", "a "} {
			checkRoundTrip(t, v, strings.Repeat(unit, count)+".")
		}
	}
}

func FuzzEncode(f *testing.F) {
	var vocabularies []*Vocabulary
	for _, name := range sampleNames() {
		vocabularies = append(vocabularies, mustRead(f, sampleVocabulary(name).file()))
	}
	for _, text := range sampleTexts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		// SentencePiece adds a space after a special token.
		text = strings.ReplaceAll(strings.ToValidUTF8(text, "?"), "<", " ")
		for _, v := range vocabularies {
			checkRoundTrip(t, v, text)
		}
	})
}

func FuzzVocabulary(f *testing.F) {
	f.Add(tinySentencePiece.with(settings{"scores": make([]float32, 12)}).file(), "a a<think><s>\n")
	f.Add(tinyBPE.with(settings{"bos_token_id": uint32(1), "add_bos_token": true}).file(), "a  a")
	f.Fuzz(func(t *testing.T, data []byte, text string) {
		v, err := readFile(data)
		if err != nil {
			return
		}
		ids, err := v.EncodePrompt(text)
		if err == nil && !utf8.ValidString(text) {
			t.Error("invalid UTF-8 was accepted")
		}
		for _, id := range append(ids, v.EndTokens()...) {
			if id < 0 || int(id) >= len(v.Pieces()) {
				t.Errorf("the ID %d is not among the %d tokens", id, len(v.Pieces()))
			}
		}
	})
}
