package modelconfig

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
)

func FuzzText(f *testing.F) {
	const settings = `{"model_max_length": 1e30, "pooling_mode": ["mean"], "prompts": {"query": "query: "}}`
	f.Add([]byte(`[{}, {"type": "Pooling", "path": "p"}, {"type": "Normalize"}]`), []byte(settings))
	f.Add([]byte(`[{"type": "Pooling", "path": "../p"}]`), []byte(`{"max_seq_length": 256}`))
	f.Fuzz(func(t *testing.T, modules, others []byte) {
		read := func(path string) ([]byte, error) {
			if !filepath.IsLocal(path) {
				t.Errorf("%q is outside the model's directory", path)
			}
			if path == "modules.json" {
				return modules, nil
			}
			return others, nil
		}
		c, _ := Files{Dirs: []string{"."}, Read: read}.Text()
		if c.MaxTokens < 0 || (c.MaxTokens == 0) != (c.MaxTokensFile == "") {
			t.Errorf("got %+v", c)
		}
	})
}

func filesOf(contents map[string]string) Files {
	return Files{Dirs: []string{"."}, Read: func(path string) ([]byte, error) {
		text, ok := contents[filepath.ToSlash(path)]
		if !ok {
			return nil, fs.ErrNotExist
		}
		return []byte(text), nil
	}}
}

func TestTextSettingsAreApplied(t *testing.T) {
	c, err := filesOf(map[string]string{
		"tokenizer_config.json": `{"model_max_length": 512, "truncation_side": "left", "cls_token": "[CLS]"}`,
		"sentence_bert_config.json": `{"max_seq_length": 256, "transformer_task": "feature-extraction",
			"modality_config": {"text": {}}, "processing_kwargs": {"text": {"max_length": 9, "truncation": true}}}`,
		"config_sentence_transformers.json": `{"truncate_dim": 2, "prompts": {}, "similarity_fn_name": "cosine"}`,
		"1_Pooling/config.json":             `{"embedding_dimension": 4, "pooling_mode": "mean", "include_prompt": true}`,
	}).Text()
	if err != nil || c.MaxTokens != 9 || !c.TruncatesLeft || c.Dimensions != 2 || c.Warnings != nil {
		t.Errorf("got %+v, %v", c, err)
	}
}

func TestOtherTextSettingsAreReported(t *testing.T) {
	for _, c := range [][3]string{
		{"tokenizer_config.json", `{"split_special_tokens": true}`, "split_special_tokens"},
		{"sentence_bert_config.json", `{"transformer_task": "fill-mask"}`, "transformer_task"},
		{"sentence_bert_config.json", `{"modality_config": {"message": {}}}`, "chat template"},
		{"sentence_bert_config.json", `{"processing_kwargs": {"common": {"truncation": false}}}`, "truncation"},
		{"config_sentence_transformers.json", `{"activation_fn": "Sigmoid"}`, "activation_fn"},
		{"1_Pooling/config.json", `{"temperature": 2}`, "temperature"},
	} {
		got, err := filesOf(map[string]string{c[0]: c[1]}).Text()
		if err != nil || len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], c[2]) {
			t.Errorf("%s: got %q, %v", c[1], got.Warnings, err)
		}
	}
}
