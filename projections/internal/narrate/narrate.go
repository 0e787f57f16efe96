// Package narrate describes facts in plain English.
//
// [Fact] describes one fact in one line, for the dashboard's event lists and job histories. The
// other functions return the clauses that those lines share with the audit report, which combines
// several facts in one sentence. A clause starts in lower case and has no final full stop.
//
// The text may contain strings supplied by clients and workers. The caller must escape it for its
// output medium.
package narrate

import (
	"encoding/hex"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/catalog"
	"github.com/shardy-network/orchestrator/events"
	"github.com/shardy-network/orchestrator/events/phrase"
)

// A Span is a piece of a sentence. If it names an entity, which a page can link to, EntityType and
// ID identify that entity. The ID is copied from the fact and may be invalid.
type Span struct {
	Text       string
	EntityType string
	ID         string
}

// A Sentence is the description of one fact.
type Sentence []Span

// String returns the text of the sentence.
func (s Sentence) String() string {
	var b strings.Builder
	for _, span := range s {
		b.WriteString(span.Text)
	}
	return b.String()
}

// Fact describes f. Optional fields that the caller has redacted, such as an output, are not
// mentioned. A fact of a type that has no description is returned as JSON.
func Fact(f events.Fact) Sentence {
	if describe := catalog.Fact(f).Describe; describe != nil {
		return Sentence{{Text: describe(f)}}
	}
	for _, describe := range []func(events.Fact) Sentence{
		jobFact, slotFact, workerFact, pipelineFact, sampleFact, deletionFact, poolFact, deploymentFact, accessFact,
		backupFact, chainFact,
	} {
		if s := describe(f); s != nil {
			return s
		}
	}
	encoded, err := protojson.Marshal(f)
	if err != nil {
		return sentence("%s", events.TypeOf(f))
	}
	return sentence("%s", encoded)
}

func text(format string, args ...any) Span { return Span{Text: fmt.Sprintf(format, args...)} }

func sentence(format string, args ...any) Sentence { return Sentence{text(format, args...)} }

func worker(key []byte) Span {
	if len(key) == 0 {
		return Span{Text: "(unknown)"}
	}
	return Span{Text: ShortHex(key), EntityType: actors.WorkerType, ID: hex.EncodeToString(key)}
}

func job(id string) Span { return Span{Text: id, EntityType: actors.JobType, ID: id} }

func pipeline(id string) Span { return Span{Text: id, EntityType: actors.PipelineType, ID: id} }

// ShortHex returns the first four bytes of a key or hash in hexadecimal, which is enough to
// distinguish it from the others on one page. It returns "-" if b is empty.
func ShortHex(b []byte) string {
	if len(b) == 0 {
		return "-"
	}
	return phrase.ShortHex(b, 4)
}

// colon returns detail preceded by a colon, or "" if detail is empty.
func colon(detail string) string {
	if detail == "" {
		return ""
	}
	return ": " + detail
}
