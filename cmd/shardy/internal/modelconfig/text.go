package modelconfig

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/events/phrase"
)

// Text is the configuration of a model for texts. Each field that ends in File has the path of the file that makes the
// setting, and is empty if none does.
type Text struct {
	MaxTokens     int
	MaxTokensFile string
	LowerCaseFile string
	// Pooling is mean, cls, max or last, or else the name of an unsupported kind.
	Pooling       string
	PoolingFile   string
	NormalizeFile string
	// OtherModules describes the steps after the transformer that are neither pooling nor a final normalisation.
	OtherModules []string
	Warnings     []string
}

// Text reads the configuration that sentence-transformers writes.
func (f Files) Text() (t Text, err error) {
	for _, read := range []func(Files) error{t.readLimit, t.readModules, t.readPrompts} {
		if err := read(f); err != nil {
			return Text{}, err
		}
	}
	return t, nil
}

func (t *Text) readLimit(f Files) error {
	var sentence struct {
		Length    uint32 `json:"max_seq_length"`
		LowerCase bool   `json:"do_lower_case"`
	}
	path, err := f.decode("sentence_bert_config.json", &sentence)
	if err != nil {
		return err
	}
	if sentence.LowerCase {
		t.LowerCaseFile = path
	}
	limit := float64(sentence.Length)
	if limit == 0 {
		var tokenizer struct {
			Length float64 `json:"model_max_length"`
		}
		path, err = f.decode("tokenizer_config.json", &tokenizer)
		limit = tokenizer.Length
	}
	if limit >= 1 && limit < 1<<31 { // transformers writes 1e30 if there is no limit.
		t.MaxTokens = int(limit)
		t.MaxTokensFile = path
	}
	return err
}

func (t *Text) readModules(f Files) error {
	var modules []struct{ Path, Type string }
	path, err := f.decode("modules.json", &modules)
	if err != nil {
		return err
	}
	if path == "" {
		return t.readPooling(f, "1_Pooling")
	}
	for i, m := range modules {
		switch kind := m.Type[strings.LastIndexByte(m.Type, '.')+1:]; {
		case kind == "Pooling" && !filepath.IsLocal(cmp.Or(m.Path, ".")):
			return fmt.Errorf("%s: the path %q is outside the model's directory", path, m.Path)
		case kind == "Pooling":
			if err := t.readPooling(f, m.Path); err != nil {
				return err
			}
			if t.PoolingFile == "" {
				t.Warnings = append(t.Warnings, fmt.Sprintf("%s refers to %q, which is missing",
					path, m.Path+"/config.json"))
			}
		case kind == "Normalize" && i == len(modules)-1:
			t.NormalizeFile = path
		case i > 0 && kind != "Dropout": // The first module is the network.
			t.OtherModules = append(t.OtherModules, fmt.Sprintf("the module %q of %s", kind, path))
		}
	}
	return nil
}

var poolingNames = map[string]string{
	"mean_tokens": "mean", "cls_token": "cls", "max_tokens": "max", "lasttoken": "last",
}

// readPooling accepts one boolean for each kind of pooling, and the kinds' names in pooling_mode.
func (t *Text) readPooling(f Files, dir string) (err error) {
	var settings map[string]any
	t.PoolingFile, err = f.decode(filepath.Join(dir, "config.json"), &settings)
	var kinds []string
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if kind, ok := strings.CutPrefix(key, "pooling_mode_"); ok && settings[key] == true {
			kinds = append(kinds, kind)
		}
	}
	if mode := settings["pooling_mode"]; mode != nil { // a name or a list
		kinds = strings.Fields(strings.Trim(fmt.Sprint(mode), "[]"))
	}
	for i, kind := range kinds {
		kinds[i] = cmp.Or(poolingNames[kind], kind)
	}
	t.Pooling = strings.Join(kinds, " and ")
	if settings["include_prompt"] == false {
		t.Warnings = append(t.Warnings, t.PoolingFile+" excludes a prompt from pooling, but all tokens are pooled")
	}
	return err
}

func (t *Text) readPrompts(f Files) error {
	var config struct{ Prompts map[string]string }
	path, err := f.decode("config_sentence_transformers.json", &config)
	var prompts []string
	for _, name := range slices.Sorted(maps.Keys(config.Prompts)) {
		if prompt := config.Prompts[name]; prompt != "" {
			prompts = append(prompts, fmt.Sprintf("%q for %s", prompt, name))
		}
	}
	if prompts != nil {
		t.Warnings = append(t.Warnings, fmt.Sprintf("the prompts of %s are not added, so begin each text with one: %s",
			path, phrase.Clip(strings.Join(prompts, ", "), 400)))
	}
	return err
}
