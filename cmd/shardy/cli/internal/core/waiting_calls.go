package core

import (
	"cmp"
	"context"
	"strings"
	"sync"

	"connectrpc.com/connect"

	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// callActions says what the orchestrator does during the calls that are often slow.
var callActions = map[string]string{
	op.ModuleServiceAdmitModuleProcedure:      "receive, compile and test the module",
	op.RuntimeServiceResolveRuntimeProcedure:  "compile and test the runtime",
	op.ModuleServicePutBlobProcedure:          "receive the upload",
	op.ContentServiceFindBlobsProcedure:       "receive the upload",
	op.BlockServicePutBlocksProcedure:         "receive the upload",
	op.BlockServiceJoinBlocksProcedure:        "check and store the upload",
	op.PipelineInputServiceAddChunksProcedure: "receive the upload",
	op.PipelineServiceSubmitPipelineProcedure: "accept the pipeline",
	op.JobServiceSubmitJobsProcedure:          "accept the jobs",
}

// callWaits is an interceptor that declares each call of the API as a wait; see [App.Waiting].
type callWaits struct{ app *App }

func (c callWaits) begin(procedure string) (done func()) {
	method := procedure[strings.LastIndexByte(procedure, '/')+1:]
	return c.app.Waiting("the orchestrator to " + cmp.Or(callActions[procedure], "answer "+method))
}

func (c callWaits) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		defer c.begin(req.Spec().Procedure)()
		return next(ctx, req)
	}
}

func (c callWaits) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return func(ctx context.Context, spec connect.Spec) connect.StreamingClientConn {
		switch spec.Procedure {
		case op.PipelineServiceDownloadOutputProcedure, op.PipelineOutcomeServiceWatchResultsProcedure:
			return next(ctx, spec) // These wait for workers, which the commands explain themselves.
		}
		done := c.begin(spec.Procedure)
		context.AfterFunc(ctx, done)
		return awaitedStream{StreamingClientConn: next(ctx, spec), done: sync.OnceFunc(done)}
	}
}

func (callWaits) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return next
}

// An awaitedStream ends a wait with its first message.
type awaitedStream struct {
	connect.StreamingClientConn
	done func()
}

func (s awaitedStream) Receive(message any) error {
	defer s.done()
	return s.StreamingClientConn.Receive(message)
}
