package narrate

import (
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/sample"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

const maxListedWorkers = 5

// sampleFact describes a fact about a pipeline's sample. It returns nil for any other fact.
func sampleFact(f events.Fact) Sentence {
	switch f := f.(type) {
	case *eventv1.SampleDrawn:
		return sentence("stage %d: draw %d orders the chunks for the referee, by a secret key with the hash %s", f.Stage+1, f.Draw, ShortHex(f.Commitment))
	case *eventv1.ChunksChecked:
		return sentence("stage %d: the referee confirmed %s", f.Stage+1, phrase.Count(len(f.Chunks), "chunk"))
	case *eventv1.WorkersDistrusted:
		return append(sentence("no longer trusts the results of "), workers(f.Workers)...)
	case *eventv1.RecomputationStarted:
		return sentence("stage %d: other workers compute %s again", f.Stage+1, phrase.Count(len(f.Chunks), "chunk"))
	case *eventv1.RecomputationEnded:
		return sentence("stage %d: %s gave the same outcome, %d gave none", f.Stage+1, phrase.Count(len(f.Jobs), "recomputation"), len(f.Undecided))
	case *eventv1.CheckDeferred:
		return sentence("stage %d: the outputs are offered unchecked, because the first check needs %s more",
			f.Stage+1, sample.Roughly(time.Duration(f.RemainingSeconds)*time.Second))
	case *eventv1.SampleClosed:
		return sentence("the sample of stage %d is closed: %s", f.Stage+1, sample.Statement(f.Report))
	case *eventv1.PipelineRewound:
		return sentence("returned to stage %d, because one of its outputs was wrong; the later stages run again", f.Stage+1)
	}
	return nil
}

func workers(keys [][]byte) Sentence {
	s := sentence("%s", phrase.Count(len(keys), "worker"))
	separator := ": "
	for i, key := range keys {
		if i == maxListedWorkers {
			return append(s, text(" and %d more", len(keys)-i))
		}
		s = append(s, Span{Text: separator}, worker(key))
		separator = ", "
	}
	return s
}
