package modelconfig

import (
	"path/filepath"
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
