package traces

import (
	"context"
	"crypto/sha256"

	"go.opentelemetry.io/otel/trace"
)

// TraceID returns the trace ID for a pipeline or a standalone job, given its entity ID.
func TraceID(entity string) trace.TraceID {
	sum := sha256.Sum256([]byte("shardy/trace/" + entity))
	return trace.TraceID(sum[:16])
}

// spanID derives the span ID of a pipeline, job or attempt from its name.
func spanID(name string) trace.SpanID {
	sum := sha256.Sum256([]byte("shardy/span/" + name))
	return trace.SpanID(sum[:8])
}

type spanIDs struct {
	trace trace.TraceID
	span  trace.SpanID
}

type spanIDsKey struct{}

func withIDs(ctx context.Context, t trace.TraceID, s trace.SpanID) context.Context {
	return context.WithValue(ctx, spanIDsKey{}, spanIDs{t, s})
}

// contextIDGenerator is an ID generator that returns the IDs that withIDs stored in the context.
// Every span in this package is started with such a context.
type contextIDGenerator struct{}

func (contextIDGenerator) NewIDs(ctx context.Context) (trace.TraceID, trace.SpanID) {
	w, _ := ctx.Value(spanIDsKey{}).(spanIDs)
	return w.trace, w.span
}

func (contextIDGenerator) NewSpanID(ctx context.Context, _ trace.TraceID) trace.SpanID {
	w, _ := ctx.Value(spanIDsKey{}).(spanIDs)
	return w.span
}
