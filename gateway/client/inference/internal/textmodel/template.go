package textmodel

import (
	"encoding/json"
	"reflect"
	"slices"
)

// A template is the sequence of texts and special tokens that a post-processor produces.
type template []templateItem

// A templateItem is one of the texts, or special tokens.
type templateItem struct {
	special []int32 // nil for a text
	text    int     // 0 for the first text, and 1 for the second
	typeID  int32
}

// templates holds the templates for one text and for a pair.
type templates struct {
	single, pair template
	pairErr      error // why pair cannot be used; this does not concern single texts
}

// plainTemplates are those of a tokenizer that adds no tokens.
var plainTemplates = templates{single: template{{text: 0}}, pair: template{{text: 0}, {text: 1, typeID: 1}}}

func (t templates) isPlain() bool { return reflect.DeepEqual(t, plainTemplates) }

func parseTemplate(raw json.RawMessage) (templates, error) {
	if isNull(raw) {
		return plainTemplates, nil
	}
	c, err := readComponent("post-processor", raw)
	if err != nil {
		return templates{}, err
	}
	switch c.Type {
	case "ByteLevel": // changes only offsets
		return plainTemplates, c.options(&byteLevel{})
	case "BertProcessing", "RobertaProcessing":
		return parseBERTTemplate(c)
	case "TemplateProcessing":
		return parseGeneralTemplate(c)
	case "Sequence":
		return parseTemplates(c)
	}
	return templates{}, c.unsupported()
}

func parseBERTTemplate(c component) (templates, error) {
	var cls, sep int32
	o := struct {
		byteLevel        // RoBERTa's options for offsets
		Cls, Sep  [2]any // the token and its ID
	}{Cls: [2]any{nil, &cls}, Sep: [2]any{nil, &sep}}
	if err := c.options(&o); err != nil {
		return templates{}, err
	}
	if o.Cls[0] == nil || o.Sep[0] == nil {
		return templates{}, c.errorf("lacks the token cls or sep")
	}
	end := templateItem{special: []int32{sep}}
	single := template{{special: []int32{cls}}, {text: 0}, end}
	second := template{{text: 1, typeID: 1}, {special: end.special, typeID: 1}}
	if c.Type == "RobertaProcessing" {
		second = template{end, {text: 1}, end}
	}
	return templates{single: single, pair: slices.Concat(single, second)}, nil
}

// templateOptions are the options of TemplateProcessing.
type templateOptions struct {
	typed
	Single, Pair  []templateEntry
	SpecialTokens map[string]struct {
		ID     string
		IDs    []int32
		Tokens []string
	} `json:"special_tokens"`
}

type templateEntry struct {
	SpecialToken, Sequence *struct {
		ID     string
		TypeID int32 `json:"type_id"`
	}
}

func parseGeneralTemplate(c component) (t templates, err error) {
	var o templateOptions
	if err := c.options(&o); err != nil {
		return t, err
	}
	t.pair, t.pairErr = o.template(c, o.Pair, "A", "B")
	t.single, err = o.template(c, o.Single, "A")
	return t, err
}

// template converts entries that must contain each of the named texts once.
func (o templateOptions) template(c component, entries []templateEntry, texts ...string) (t template, err error) {
	var found []string
	for _, x := range entries {
		switch {
		case x.Sequence != nil:
			t = append(t, templateItem{text: slices.Index(texts, x.Sequence.ID), typeID: x.Sequence.TypeID})
			found = append(found, x.Sequence.ID)
		case x.SpecialToken != nil && o.SpecialTokens[x.SpecialToken.ID].IDs != nil:
			t = append(t, templateItem{special: o.SpecialTokens[x.SpecialToken.ID].IDs, typeID: x.SpecialToken.TypeID})
		default:
			return nil, c.errorf("has an item that is neither the text nor one of its special tokens")
		}
	}
	slices.Sort(found)
	if !slices.Equal(found, texts) {
		return nil, c.errorf("contains the texts %q, but must contain each of %q once", found, texts)
	}
	return t, nil
}

func parseTemplates(c component) (t templates, err error) {
	var o struct {
		typed
		Processors []json.RawMessage
	}
	if err := c.options(&o); err != nil {
		return t, err
	}
	t = plainTemplates
	for _, raw := range o.Processors {
		switch next, err := parseTemplate(raw); {
		case err != nil:
			return t, err
		case t.isPlain():
			t = next
		case !next.isPlain():
			return t, c.errorf("adds special tokens more than once, which is not supported")
		}
	}
	return t, nil
}
