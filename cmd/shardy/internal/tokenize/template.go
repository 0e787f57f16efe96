package tokenize

import (
	"encoding/json"
	"slices"
)

// A template holds the special tokens that a post-processor puts around a single text, and the
// type IDs of all tokens.
type template struct {
	before, after           []int32
	beforeTypes, afterTypes []int32
	textType                int32
}

func (t template) isEmpty() bool { return len(t.before)+len(t.after) == 0 && t.textType == 0 }

func parseTemplate(raw json.RawMessage) (template, error) {
	if isNull(raw) {
		return template{}, nil
	}
	c, err := readComponent("post-processor", raw)
	if err != nil {
		return template{}, err
	}
	switch c.Type {
	case "ByteLevel": // changes only offsets
		return template{}, c.options(&byteLevel{})
	case "BertProcessing", "RobertaProcessing":
		return parseBERTTemplate(c)
	case "TemplateProcessing":
		return parseGeneralTemplate(c)
	case "Sequence":
		return parseTemplates(c)
	}
	return template{}, c.unsupported()
}

func parseBERTTemplate(c component) (template, error) {
	var cls, sep int32
	o := struct {
		byteLevel        // RoBERTa's options for offsets
		Cls, Sep  [2]any // the token and its ID
	}{Cls: [2]any{nil, &cls}, Sep: [2]any{nil, &sep}}
	if err := c.options(&o); err != nil {
		return template{}, err
	}
	if o.Cls[0] == nil || o.Sep[0] == nil {
		return template{}, c.errorf("lacks the token cls or sep")
	}
	return template{before: []int32{cls}, after: []int32{sep}, beforeTypes: []int32{0}, afterTypes: []int32{0}}, nil
}

func parseGeneralTemplate(c component) (t template, err error) {
	type item struct {
		ID     string
		TypeID int32 `json:"type_id"`
	}
	var o struct {
		typed
		Single        []struct{ SpecialToken, Sequence *item }
		Pair          json.RawMessage
		SpecialTokens map[string]struct {
			ID     string
			IDs    []int32
			Tokens []string
		} `json:"special_tokens"`
	}
	if err := c.options(&o); err != nil {
		return t, err
	}
	ids, types, texts := &t.before, &t.beforeTypes, 0
	for _, x := range o.Single {
		switch {
		case x.Sequence != nil && x.Sequence.ID == "A":
			ids, types, t.textType = &t.after, &t.afterTypes, x.Sequence.TypeID
			texts++
		case x.SpecialToken != nil && o.SpecialTokens[x.SpecialToken.ID].IDs != nil:
			special := o.SpecialTokens[x.SpecialToken.ID].IDs
			*ids = append(*ids, special...)
			*types = append(*types, slices.Repeat([]int32{x.SpecialToken.TypeID}, len(special))...)
		default:
			return t, c.errorf("has an item that is neither the text nor one of its special tokens")
		}
	}
	if texts != 1 {
		return t, c.errorf("contains the text %d times, but only once is supported", texts)
	}
	return t, nil
}

func parseTemplates(c component) (t template, err error) {
	var o struct {
		typed
		Processors []json.RawMessage
	}
	if err := c.options(&o); err != nil {
		return t, err
	}
	for _, raw := range o.Processors {
		switch next, err := parseTemplate(raw); {
		case err != nil:
			return t, err
		case t.isEmpty():
			t = next
		case !next.isEmpty():
			return t, c.errorf("adds special tokens more than once, which is not supported")
		}
	}
	return t, nil
}
