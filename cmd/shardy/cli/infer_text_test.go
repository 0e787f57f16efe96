package cli

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
)

const tinyTokenizer = `{
	"normalizer": {"type": "Lowercase"}, "pre_tokenizer": {"type": "BertPreTokenizer"},
	"post_processor": {"type": "BertProcessing", "cls": ["[CLS]", 1], "sep": ["[SEP]", 2]},
	"model": {"type": "WordPiece", "unk_token": "[UNK]", "continuing_subword_prefix": "##", "max_input_chars_per_word": 100,
		"vocab": {"[UNK]": 0, "[CLS]": 1, "[SEP]": 2, "cat": 3, "##s": 4, "dog": 5}}}`

// tokenNetwork looks up a vector for each token, and has positions for 10 tokens. The vector for
// padding is large, so that a result shows any use of it. The output "total" is the sum of the
// vectors including padding, which only exact lengths get right.
func tokenNetwork(length any, outputs ...string) []byte {
	return tokenGraph(length, outputs...).Bytes()
}

func tokenGraph(length any, outputs ...string) onnxtest.Graph {
	g := onnxtest.Graph{
		Nodes: []onnxtest.Node{
			{Op: "Gather", In: "words input_ids", Out: "a"},
			{Op: "Gather", In: "position_embeddings position_ids", Out: "b"},
			{Op: "Add", In: "a b", Out: "last_hidden_state"},
			{Op: "ReduceSum", In: "last_hidden_state one", Out: "total"},
		},
		Weights: map[string]onnxtest.Tensor{
			"words":               onnxtest.Floats([]int{6, 2}, 1000, 1000, 3, 4, 9, -4, 6, 0, 2, 8, 12, -6),
			"position_embeddings": onnxtest.Floats([]int{10, 2}, make([]float32, 20)...),
			"one":                 onnxtest.Ints(1),
		},
	}
	for _, name := range []string{"input_ids", "attention_mask", "position_ids"} {
		g.Inputs = append(g.Inputs, onnxtest.Typed(name, onnx.Int64, "batch", length))
	}
	for _, name := range outputs {
		g.Outputs = append(g.Outputs, onnxtest.In(name))
	}
	return g
}

// labelNetwork has no attention mask, and returns the larger of two sums over all tokens. Padding
// favours class 0, which is also the class of the text "cat".
func labelNetwork() []byte {
	return onnxtest.Graph{
		Inputs: []onnxtest.Port{onnxtest.Typed("input_ids", onnx.Int64, "batch", "length")}, Outputs: []onnxtest.Port{onnxtest.In("label")},
		Nodes: []onnxtest.Node{
			{Op: "Gather", In: "words input_ids", Out: "a"},
			{Op: "ReduceSum", In: "a one", Out: "sums", Attributes: map[string]any{"keepdims": 0}},
			{Op: "ArgMax", In: "sums", Out: "label", Attributes: map[string]any{"axis": 1}},
		},
		Weights: map[string]onnxtest.Tensor{"words": onnxtest.Floats([]int{6, 2}, 9, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 1), "one": onnxtest.Ints(1)},
	}.Bytes()
}

func newTextScript(t *testing.T) *script {
	s := newScript(t)
	s.write("tokenizer.json", []byte(tinyTokenizer))
	s.write("tokens.onnx", tokenNetwork("length", "last_hidden_state"))
	s.write("texts.txt", []byte("\ufeffCats\r\n\r\n"+strings.Repeat("dog ", 20)+"\r\ncat"))
	return s
}

// textCommand returns the arguments of "infer", with the default tokenizer and input unless args has others.
func textCommand(args string) []string {
	for flag, file := range map[string]string{" --tokenizer ": "tokenizer.json", " --input ": "texts.txt"} {
		if !strings.Contains(args, flag) {
			args += flag + file
		}
	}
	return strings.Fields("infer " + args)
}

func TestInferTexts(t *testing.T) {
	soaktest.SkipShort(t)
	s := newTextScript(t)
	s.step([]string{"workers", "compute"})
	s.write("both.onnx", tokenNetwork("length", "last_hidden_state", "total"))
	s.write("fixed.onnx", tokenNetwork(10, "last_hidden_state"))
	s.write("texts.csv", []byte("id,body\nx7,\"cat\ndog\"\n"))
	s.write("label.onnx", labelNetwork())
	s.write("pets.txt", []byte("cat\ndog\n"))
	const means = "sample,embedding_0,embedding_1\n1,5,2\n2,6,0\n3,10.8,-4.8\n4,6,0\n"
	for _, c := range []struct{ args, want, note string }{
		{"both.onnx --pool mean", means, "truncated 1 of 4 texts to 10 tokens, the limit of the network"},
		{"tokens.onnx --pool mean --stages 2", means, "19 tokens and 15.8% padding, in 2 lengths"},
		{"fixed.onnx --pool max", "\n1,9,8\n2,9,4\n3,12,4\n4,9,4\n", "in 1 length"},
		{"tokens.onnx --pool cls --normalize", "\n1,0.6,0.8\n2,0.6,0.8\n", ""},
		{"tokens.onnx --pool last --input texts.csv --columns body --id-column id", "\nx7,9,-4\n", ""},
		{"tokens.onnx --format json", `{"last_hidden_state":[[[3,4],[9,-4]]]},"sample":"2"}`, ""},
		{"label.onnx --input pets.txt", "\n1,0\n2,1\n", "planned for every length"},
		{"both.onnx --max-tokens 6", "\n1,20,8\n2,12,0\n3,60,-24\n4,18,0\n", "planned for every length that occurs (4)"},
	} {
		s.expect(t, 0, c.note, textCommand(c.args+" --timeout 15m")...)
		if !strings.Contains(s.out, c.want) {
			t.Errorf("%s: got\n%swant\n%s", c.args, s.out, c.want)
		}
	}

	t.Log("a table of positions that is recognised neither by its name nor by its indices")
	g := tokenGraph("length", "last_hidden_state")
	g.Nodes[1].In = "position_embeddings hidden"
	g.Nodes = slices.Insert(g.Nodes, 0, onnxtest.Node{Op: "Abs", In: "position_ids", Out: "hidden"})
	s.write("unnamed.onnx", bytes.ReplaceAll(g.Bytes(), []byte("position_embeddings"), []byte("table_of_ten_places")))
	const unnamed = "unnamed.onnx --pool mean --timeout 15m"
	s.expect(t, 1, "sample 3 (line 3) fails in", textCommand(unnamed)...)
	s.expect(t, 0, "\n1,5,2\n2,6,0\n4,6,0\n", textCommand(unnamed+" --max-failures 1")...)
	s.expect(t, 0, means, textCommand(unnamed+" --max-tokens 10")...)

	t.Log("unreadable and failing texts share one limit")
	s.write("mixed.txt", []byte("\xff\n"+strings.Repeat("dog ", 20)+"\ncat"))
	s.expect(t, 1, "sample 2 (line 2) fails in", textCommand(unnamed+" --input mixed.txt --max-failures 1")...)
	s.expect(t, 0, "_1\n3,6,0\n", textCommand(unnamed+" --input mixed.txt --max-failures 2")...)
}

func TestInferPairs(t *testing.T) {
	soaktest.SkipShort(t)
	s := newTextScript(t)
	s.step([]string{"workers", "compute"})
	g := onnxtest.Graph{
		Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes: []onnxtest.Node{
			{Op: "Mul", In: "token_type_ids ten", Out: "a"}, {Op: "Add", In: "a input_ids", Out: "y"},
		},
		Weights: map[string]onnxtest.Tensor{"ten": onnxtest.Ints(10)},
	}
	for _, name := range []string{"input_ids", "token_type_ids"} {
		g.Inputs = append(g.Inputs, onnxtest.Typed(name, onnx.Int64, "batch", "length"))
	}
	s.write("pairs.onnx", g.Bytes())
	s.write("pairs.csv", []byte("passage,query\ndog dog dog dog,cat\n"))
	s.write("pairs.jsonl", []byte(`{"passage": "dog dog dog dog", "query": "cat"}`))
	for _, file := range []string{"pairs.csv", "pairs.jsonl"} {
		s.expect(t, 0, "[[1,3,2,15,15,15,12]]",
			textCommand("pairs.onnx --columns query,passage --max-tokens 7 --format json --input "+file)...)
	}
}

func TestInferReadsTextConfiguration(t *testing.T) {
	soaktest.SkipShort(t)
	s := newTextScript(t)
	s.step([]string{"workers", "compute"})
	s.write("m/onnx/model.onnx", tokenNetwork("length", "last_hidden_state"))
	const modules = `[{"type": "models.Transformer"}, {"type": "models.Pooling", "path": "p"}, {"type": "models.%s"}]`
	s.write("m/modules.json", fmt.Appendf(nil, modules, "Normalize"))
	s.write("m/p/config.json", []byte(`{"pooling_mode_cls_token": true, "pooling_mode_mean_tokens": false}`))
	s.write("m/sentence_bert_config.json", []byte(`{"max_seq_length": 4, "do_lower_case": true}`))
	s.write("tokenizer.json", []byte(strings.Replace(tinyTokenizer, "Lowercase", "NFC", 1)))
	run := func(code int, want, flags string) {
		t.Helper()
		s.expect(t, code, want, textCommand("m/onnx/model.onnx --timeout 15m "+flags)...)
	}
	run(0, "\n1,0.6,0.8\n", "")
	run(0, "\n1,5,2\n2,6,0\n3,9,-3\n", "--pool mean --normalize=false")
	run(0, "at most 6 tokens (--max-tokens)", "--max-tokens 6 --pool none --format json")
	run(2, "combine them with --pool", "--model-config none")
	s.write("m/config_sentence_transformers.json", []byte(`{"truncate_dim": 1}`))
	run(0, "\n1,0.6\n", "")
	run(0, "\n1,1\n", "--normalize")
	s.write("m/config_sentence_transformers.json", []byte(`{"truncate_dim": 64}`))
	s.write("m/tokenizer_config.json", []byte(`{"truncation_side": "left"}`))
	run(0, "\n1,9,8\n", "--max-tokens 3 --pool max --normalize=false") // "Cats" keeps its second token.
	s.write("m/p/config.json", []byte(`{"pooling_mode": ["mean", "max"]}`))
	run(4, `the pooling "mean and max" of`, "")
	s.write("m/modules.json", fmt.Appendf(nil, modules, "Dense"))
	run(4, `the module "Dense" of`, "")
	run(0, `warning: the embeddings are computed without the module "Dense"`, "--pool mean")
	s.write("m/modules.json", []byte("[{"))
	run(2, "--model-config none", "")
}

func TestInferTextsRefusals(t *testing.T) {
	s := newTextScript(t)
	s.write("line.onnx", linearNetwork.Bytes())
	s.write("latin.txt", []byte("cat\ncaf\xe9\n"))
	s.write("other.json", []byte(strings.Replace(tinyTokenizer, `"dog": 5`, `"dog": 6`, 1)))
	s.expect(t, 2, "set --tokenizer", "infer", "tokens.onnx", "--input", "texts.txt")
	for _, flag := range []string{"--pool=lab", "--pool=mean", "--pool="} {
		s.expect(t, 2, "use --worker-pool", "infer", "line.onnx", "--input", "texts.txt", flag)
	}
	for args, want := range map[string]string{
		"line.onnx":                                      `but not "x"`,
		"tokens.onnx --pool lab":                         "use --worker-pool",
		"tokens.onnx --pool mean --iou 0.5":              "--iou requires --boxes",
		"tokens.onnx --pool mean --outputs a,b":          "name one output",
		"tokens.onnx -o out.npy":                         "combine them with --pool",
		"tokens.onnx --pool mean --max-tokens 11":        "the network takes at most 10",
		"tokens.onnx --pool mean --max-tokens 2":         "no text fits",
		"tokens.onnx --pool mean --input latin.txt":      "line 2 is not valid UTF-8",
		"tokens.onnx --pool mean --tokenizer other.json": "line 3: the text has the token 6, but the network knows only 6",
	} {
		s.expect(t, 2, want, textCommand(args)...)
	}
	s.write("left/model.onnx", tokenNetwork(8, "last_hidden_state"))
	s.write("left/tokenizer_config.json", []byte(`{"padding_side": "left"}`))
	s.expect(t, 2, "pads on the left", textCommand("left/model.onnx --pool mean")...)
}
