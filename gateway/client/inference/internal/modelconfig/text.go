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
	PadsLeft      bool
	// TruncatesLeft is set if a long text loses its beginning instead of its end.
	TruncatesLeft  bool
	TruncationFile string
	// Pooling is mean, cls, max or last, or else the name of an unsupported kind.
	Pooling       string
	PoolingFile   string
	NormalizeFile string
	// Dimensions is the number of leading elements to which an embedding is cut after all modules.
	Dimensions     int
	DimensionsFile string
	// OtherModules describes the steps after the transformer that are neither pooling nor a final normalisation.
	OtherModules []string
	Warnings     []string
}

// Text reads the configuration that sentence-transformers writes.
func (f Files) Text() (t Text, err error) {
	// The transformer's limit of tokens replaces the tokenizer's.
	for _, read := range []func(Files) error{t.readTokenizer, t.readTransformer, t.readModules, t.readModel} {
		if err := read(f); err != nil {
			return Text{}, err
		}
	}
	return t, nil
}

// These settings do not change the results; see [settings.rest]. Most of the tokenizer's are repeated in
// tokenizer.json, or concern only decoding.
var (
	harmlessForTokenizer = strings.Fields(`*_token *_token_id *_file *_class added_tokens_decoder
		additional_special_tokens extra_special_tokens model_specific_special_tokens add_prefix_space auto_map backend
		chat_template clean_up_tokenization_spaces do_basic_tokenize do_lower_case errors extra_ids from_slow is_local
		keep_accents legacy local_files_only max_len max_length model_input_names name_or_path pad_to_multiple_of
		pad_token_type_id remove_space sp_model_kwargs spaces_between_special_tokens split_by_punct stride strip_accents
		tokenize_chinese_chars trim_offsets truncation_strategy use_default_system_prompt use_fast vocab_type`)
	harmlessForTransformer = strings.Fields(`transformer_task="feature-extraction"
		transformer_task="sequence-classification" module_output_name unpad_inputs backend`)
	harmlessForProcessing = strings.Fields(`padding pad_to_multiple_of return_tensors return_attention_mask
		add_special_tokens truncation=true truncation="longest_first"`)
	harmlessForPooling = strings.Fields(`*embedding_dimension`)
	harmlessForModel   = strings.Fields(`__version__ model_type default_prompt_name similarity_fn_name
		activation_fn="torch.nn.modules.linear.Identity"`)
)

// read decodes the named file into a struct, and warns of its other settings. It returns the file's path, or "".
func (t *Text) read(f Files, name string, into any, harmless []string) (string, error) {
	var s settings
	path, err := f.decode(name, &s)
	if err != nil {
		return "", err
	}
	if err := s.take(into); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	t.Warnings = warnUnapplied(t.Warnings, path, s.rest(harmless))
	return path, nil
}

// setLimit replaces the limit of tokens, if the file sets one.
func (t *Text) setLimit(limit float64, path string) {
	if limit >= 1 && limit < 1<<31 { // transformers writes 1e30 if there is no limit.
		t.MaxTokens = int(limit)
		t.MaxTokensFile = path
	}
}

func (t *Text) readTokenizer(f Files) error {
	var config struct {
		Length     float64 `json:"model_max_length"`
		Truncation string  `json:"truncation_side"`
		Padding    string  `json:"padding_side"`
	}
	path, err := t.read(f, "tokenizer_config.json", &config, harmlessForTokenizer)
	if err != nil {
		return err
	}
	t.setLimit(config.Length, path)
	if config.Padding == "left" {
		t.PadsLeft = true
	}
	switch config.Truncation {
	case "":
	case "left", "right":
		t.TruncatesLeft = config.Truncation == "left"
		t.TruncationFile = path
	default:
		return fmt.Errorf("%s: truncation_side is %.40q, want left or right", path, config.Truncation)
	}
	return nil
}

func (t *Text) readTransformer(f Files) error {
	var config struct {
		Length     uint32   `json:"max_seq_length"`
		LowerCase  bool     `json:"do_lower_case"`
		Modalities settings `json:"modality_config"`
		Processing settings `json:"processing_kwargs"`
	}
	path, err := t.read(f, "sentence_bert_config.json", &config, harmlessForTransformer)
	if err != nil {
		return err
	}
	if config.LowerCase {
		t.LowerCaseFile = path
	}
	if config.Modalities["message"] != nil {
		t.Warnings = append(t.Warnings, path+" puts each text into a chat template, which is not applied")
	}
	t.setLimit(float64(config.Length), path)
	if err := t.applyProcessing(config.Processing, path); err != nil {
		return fmt.Errorf("%s: processing_kwargs: %w", path, err)
	}
	return nil
}

// applyProcessing applies the arguments that sentence-transformers passes to each call of the tokenizer.
func (t *Text) applyProcessing(s settings, path string) error {
	var groups struct {
		Text   settings `json:"text"`
		Common settings `json:"common"`
	}
	if err := s.take(&groups); err != nil {
		return err
	}
	arguments := settings{}
	maps.Copy(arguments, groups.Text)
	maps.Copy(arguments, groups.Common)
	var applied struct {
		Length uint32 `json:"max_length"`
	}
	if err := arguments.take(&applied); err != nil {
		return err
	}
	t.setLimit(float64(applied.Length), path)
	unapplied := slices.Concat(s.rest([]string{"image", "audio", "video"}), arguments.rest(harmlessForProcessing))
	for _, onByDefault := range []string{"add_special_tokens", "truncation"} {
		if string(arguments[onByDefault]) == "false" {
			unapplied = append(unapplied, onByDefault)
		}
	}
	t.Warnings = warnUnapplied(t.Warnings, "processing_kwargs in "+path, unapplied)
	return nil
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
	var s settings
	t.PoolingFile, err = f.decode(filepath.Join(dir, "config.json"), &s)
	if err != nil {
		return err
	}
	config := struct {
		Mode   any  `json:"pooling_mode"`
		Prompt bool `json:"include_prompt"`
	}{Prompt: true}
	if err := s.take(&config); err != nil {
		return fmt.Errorf("%s: %w", t.PoolingFile, err)
	}
	var kinds, unapplied []string
	for _, key := range s.rest(harmlessForPooling) {
		if kind, ok := strings.CutPrefix(key, "pooling_mode_"); ok && string(s[key]) == "true" {
			kinds = append(kinds, kind)
		} else {
			unapplied = append(unapplied, key)
		}
	}
	t.Warnings = warnUnapplied(t.Warnings, t.PoolingFile, unapplied)
	if mode := config.Mode; mode != nil { // a name or a list
		kinds = strings.Fields(strings.Trim(fmt.Sprint(mode), "[]"))
	}
	for i, kind := range kinds {
		kinds[i] = cmp.Or(poolingNames[kind], kind)
	}
	t.Pooling = strings.Join(kinds, " and ")
	if !config.Prompt {
		t.Warnings = append(t.Warnings, t.PoolingFile+" excludes a prompt from pooling, but all tokens are pooled")
	}
	return nil
}

func (t *Text) readModel(f Files) error {
	var config struct {
		Prompts    map[string]string `json:"prompts"`
		Dimensions uint32            `json:"truncate_dim"`
	}
	path, err := t.read(f, "config_sentence_transformers.json", &config, harmlessForModel)
	if config.Dimensions > 0 {
		t.Dimensions = int(config.Dimensions)
		t.DimensionsFile = path
	}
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
