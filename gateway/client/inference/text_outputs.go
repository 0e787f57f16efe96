package inference

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
	"github.com/shardy-network/orchestrator/gateway/client/inference/internal/textmodel"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// outputKinds lists the names of a network's outputs by their relation to the tokens.
type outputKinds struct {
	perText  []string
	perToken []string // the second axis has the tokens
	vectors  []string // those of perToken that have one vector per token
}

// sentenceEmbedding is the output of an export that includes all modules of sentence-transformers.
const sentenceEmbedding = "sentence_embedding"

// chooseOutputs extends the network so that no output has padding, applies the pooling and the normalisation, and
// reports the choices.
func (n *textNetwork) chooseOutputs(ws *submit.Workspace, f *Request, results dataset.ResultOptions) error {
	embedding, err := n.embed(ws, f)
	if err == nil && embedding == "" {
		err = n.keepUnpooled(ws, results.IsJSON() && !f.Tokens.Normalize, len(f.Outputs) > 0)
	}
	if err != nil {
		return err
	}
	steps, err := n.finishEmbedding(ws, f, embedding != "")
	if err != nil {
		return submit.Usagef("%w", err)
	}
	report(ws, fmt.Sprintf("texts: %s; %s; %s", n.text, cmp.Or(embedding, "no pooling"), strings.Join(steps, "; ")))
	return nil
}

// finishEmbedding normalises and cuts the output, and describes these steps. As in sentence-transformers, the model's
// own normalisation precedes the cut, and one that the user asks for follows it.
func (n *textNetwork) finishEmbedding(ws *submit.Workspace, f *Request, isEmbedding bool) (steps []string, err error) {
	c := n.config
	if isEmbedding && c.NormalizeFile != "" && !f.IsGiven("normalize") {
		if err := n.text.Normalize(); err != nil {
			return nil, err
		}
		steps = append(steps, "normalised ("+c.NormalizeFile+")")
	} else if !f.Tokens.Normalize {
		steps = append(steps, "no normalisation")
	}
	if c.Dimensions > 0 && isEmbedding {
		n.text.CutDimensions(c.Dimensions)
		steps = append(steps, fmt.Sprintf("cut to %s (%s)", phrase.Count(c.Dimensions, "dimension"), c.DimensionsFile))
	} else if c.Dimensions > 0 {
		warn(ws, "truncate_dim of "+c.DimensionsFile+" is not applied, because the outputs are not pooled")
	}
	if f.Tokens.Normalize {
		return append(steps, "normalised (--normalize)"), n.text.Normalize()
	}
	return steps, nil
}

// embed reduces the outputs to one embedding if the flags or the configuration ask for that. It returns a description
// of the embedding, or "" if it has changed nothing.
func (n *textNetwork) embed(ws *submit.Workspace, f *Request) (string, error) {
	c := n.config
	modules := strings.Join(c.OtherModules, " and ")
	isEmbedding := func(v onnx.Value) bool { return v.Name == sentenceEmbedding }
	switch kind := f.Tokens.Pooling; {
	case isPooling(kind):
		if c.PoolingFile != "" && c.Pooling != kind {
			warn(ws, fmt.Sprintf("--pool %s overrides the pooling %q of %s", kind, c.Pooling, c.PoolingFile))
		}
		if modules != "" {
			warn(ws, "the embeddings are computed without "+modules)
		}
		return kind + " pooling (--pool)", n.pool(textmodel.Pooling(kind))
	case kind == noPooling || len(f.Outputs) > 0 || c.PoolingFile == "" && modules == "":
		return "", nil
	case slices.ContainsFunc(n.text.Network.Graph.Outputs, isEmbedding):
		return "the network's own " + sentenceEmbedding, n.selectOutputs(sentenceEmbedding)
	}
	if n.text.TokenVectors() == "" {
		kinds, err := n.classifyOutputs()
		if err != nil {
			return "", err
		}
		if len(kinds.vectors) == 0 {
			warn(ws, cmp.Or(c.PoolingFile, modules)+" is not applied, because no output has a vector for each token")
			return "", nil
		}
	}
	if modules != "" || !isPooling(c.Pooling) {
		return "", submit.Refusedf(
			"%s cannot be applied: export the model with the output %s, or compute another embedding with --pool",
			cmp.Or(modules, fmt.Sprintf("the pooling %q of %s", c.Pooling, c.PoolingFile)), sentenceEmbedding,
		)
	}
	return c.Pooling + " pooling (" + c.PoolingFile + ")", n.pool(textmodel.Pooling(c.Pooling))
}

func (n *textNetwork) pool(kind textmodel.Pooling) error {
	output := n.text.TokenVectors()
	if output == "" {
		kinds, err := n.classifyOutputs()
		switch {
		case err != nil:
			return err
		case len(kinds.vectors) == 0:
			return submit.Usagef("--pool %s: no output of %s has a vector for each token: omit --pool", kind, n.file)
		case len(kinds.vectors) > 1:
			return submit.Usagef("--pool %s: the outputs %s all have a vector for each token: choose one with --outputs", kind, strings.Join(kinds.vectors, ", "))
		}
		output = kinds.vectors[0]
	}
	if err := n.selectOutputs(output); err != nil {
		return err
	}
	n.text.Pool(output, kind)
	return nil
}

// keepUnpooled cuts the outputs for each token to the text's length if the results can hold them,
// and otherwise omits them unless the user has chosen them.
func (n *textNetwork) keepUnpooled(ws *submit.Workspace, canHoldTokens, chosen bool) error {
	kinds, err := n.classifyOutputs()
	if err != nil || len(kinds.perToken) == 0 {
		return err
	}
	if canHoldTokens {
		n.text.CutToLength(kinds.perToken)
		return nil
	}
	names := strings.Join(kinds.perToken, ", ")
	// BERT's pooler_output is the input of a classifier, and a poor embedding.
	if chosen || len(kinds.perText) == 0 || slices.Equal(kinds.perText, []string{"pooler_output"}) {
		return submit.Usagef("%s has values for each token in %s: combine them with --pool mean, cls, max or last, write them with --format json, or choose other --outputs", n.file, names)
	}
	ws.AddNotes("omitting the values for each token in " + names + ": see --pool and --format json")
	return n.selectOutputs(kinds.perText...)
}

func (n *textNetwork) selectOutputs(names ...string) error {
	return selectOutputs(n.text.Network, names)
}

// classifyOutputs plans the network to learn the shapes of its outputs, because exporters often
// declare an axis as dynamic although it is fixed.
func (n *textNetwork) classifyOutputs() (kinds outputKinds, err error) {
	lengths := n.text.TrialLengths()
	if err := n.planLengths(lengths...); err != nil {
		return kinds, err
	}
	last := n.stages[len(n.stages)-1].plan
	for i, p := range last.Outputs {
		short := last.Variants[0].Outputs[i].Dims
		hasTokens := len(p.Dims) > 1 && p.Dims[0] == 1 && short[1] == lengths[0] && p.Dims[1] == slices.Max(lengths) && slices.Equal(short[2:], p.Dims[2:])
		switch {
		case hasTokens && len(p.Dims) == 3:
			kinds.perToken, kinds.vectors = append(kinds.perToken, p.Name), append(kinds.vectors, p.Name)
		// With one length, a vector that has as many elements may be an embedding.
		case hasTokens && (len(p.Dims) > 2 || len(lengths) > 1):
			kinds.perToken = append(kinds.perToken, p.Name)
		case slices.Equal(short, p.Dims):
			kinds.perText = append(kinds.perText, p.Name)
		default:
			return kinds, submit.Usagef("output %q has the shape %s for %d tokens, from which the padding cannot be removed: choose other --outputs", p.Name, dataset.FormatDims(short), lengths[0])
		}
	}
	return kinds, nil
}
