package admincmd

import (
	"context"
	"encoding/json"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/events"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// EventCommand returns "shardy event".
func EventCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "event", Short: "Read the event log"}
	c.AddCommand(eventRead(a), eventTail(a))
	return c
}

func eventRead(a *core.App) *cobra.Command {
	req := &operatorv1.ReadEventsRequest{}
	c := &cobra.Command{
		Use: "read [STREAM]", Short: "Print the events of a stream, or of the whole log", Args: cobra.MaximumNArgs(1),
		Example: "  shardy event read job-01k9x2v0000000000000000000\n  shardy event read --type TaskVerified --limit 10",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			return readEvents(ctx, a, req, args)
		}),
	}
	c.Flags().Uint64Var(&req.After, "after", 0, "start after the event at this log position (whole log only)")
	c.Flags().Uint64Var(&req.From, "from", 0, "start at this revision (single stream only)")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of events to print (0 for all)")
	c.Flags().StringArrayVar(&req.Types, "type", nil, "filter by event type prefix (repeatable; whole log only)")
	return c
}

func eventTail(a *core.App) *cobra.Command {
	req := &operatorv1.ReadEventsRequest{Follow: true}
	var all bool
	c := &cobra.Command{
		Use: "tail [STREAM]", Short: "Follow a stream, or the new events of the whole log", Args: cobra.MaximumNArgs(1),
		Example: "  shardy event tail --type Job --json",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if len(args) == 0 && (req.After != 0 || !all) {
				api, err := a.Dial()
				if err != nil {
					return err
				}
				if req.After != 0 {
					warnIfBeyondHead(ctx, a, api, req.After)
				} else if status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{}); err != nil {
					return err
				} else {
					req.After = status.Head
				}
			}
			return readEvents(ctx, a, req, args)
		}),
	}
	c.Flags().Uint64Var(&req.After, "after", 0, "start after the event at this log position (whole log only)")
	c.Flags().BoolVar(&all, "history", false, "start at the beginning of the log (whole log only)")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "exit after printing this many events (0 for no limit)")
	c.Flags().StringArrayVar(&req.Types, "type", nil, "filter by event type prefix (repeatable; whole log only)")
	return c
}

// headTimeout is how long "event tail --after" waits for the position of the log's end.
const headTimeout = 2 * time.Second

// warnIfBeyondHead tells the user if the log ends before the given position. It ignores errors, because a
// member that cannot report its status may still serve events.
func warnIfBeyondHead(ctx context.Context, a *core.App, api *core.Client, after uint64) {
	ctx, cancel := context.WithTimeout(ctx, headTimeout)
	defer cancel()
	if status, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{}); err == nil && after > status.Head {
		a.Logf("the log ends at position %d; waiting for events after position %d", status.Head, after)
	}
}

func readEvents(ctx context.Context, a *core.App, req *operatorv1.ReadEventsRequest, args []string) error {
	api, err := a.Dial()
	if err != nil {
		return err
	}
	if len(args) > 0 {
		req.Stream = args[0]
	}
	return printEvents(ctx, a, api, req)
}

// jsonEvent is the form in which --json prints an event.
type jsonEvent struct {
	Position uint64 `json:"position"`
	Stream   string `json:"stream"`
	Revision uint64 `json:"revision"`
	ID       string `json:"id"`
	Type     string `json:"type"`
	TimeUs   int64  `json:"time_us"`
	Data     any    `json:"data"`
	Meta     any    `json:"meta"`
}

// printEvents prints the events that req selects, and resumes after the last printed one if the
// connection fails. It omits the unset fields of each event's data and metadata.
func printEvents(ctx context.Context, a *core.App, api *core.Client, req *operatorv1.ReadEventsRequest) error {
	req = proto.CloneOf(req)
	limited := req.Limit > 0
	return core.ReceiveWithRetry(ctx, api, func(ctx context.Context) (*connect.ServerStreamForClient[operatorv1.ReadEventsResponse], error) {
		return api.ReadEvents(ctx, req)
	}, func(res *operatorv1.ReadEventsResponse) (bool, error) {
		for _, e := range res.Events {
			if err := printEvent(a, e); err != nil {
				return true, err
			}
			if req.Stream == "" { // Record the position to resume from.
				req.After = e.Position
			} else {
				req.From = e.Revision + 1
			}
			if limited {
				if req.Limit--; req.Limit == 0 {
					return true, nil
				}
			}
		}
		return false, nil
	})
}

func printEvent(a *core.App, e *operatorv1.Event) error {
	if a.JSON {
		return a.PrintJSON(jsonEvent{
			e.Position, e.Stream, e.Revision, core.Hex(e.Id), e.Type, e.TimeUs, decodeFact(e), decodeEnvelope(e),
		})
	}
	fact, err := json.Marshal(decodeFact(e))
	if err != nil {
		return err
	}
	return a.PrintLine("%d  %s  %s/%d  %s  %s", e.Position, core.FormatTime(e.TimeUs), e.Stream, e.Revision, e.Type, fact)
}

// decodeFact returns the data of an event in the form that cmd/shardy/JSON.md specifies. If this
// build cannot decode the data, it returns the JSON rendering that the server sent with the event.
func decodeFact(e *operatorv1.Event) any {
	fact, err := events.Decode(events.Record{Draft: events.Draft{Type: e.Type, Data: e.Data}})
	if err != nil {
		return rawJSON(e.DataJson)
	}
	return core.PopulatedFieldsToMap(fact.ProtoReflect())
}

func decodeEnvelope(e *operatorv1.Event) any {
	env, err := events.DecodeEnvelope(events.Record{Draft: events.Draft{Meta: e.Meta}})
	if err != nil {
		return rawJSON(e.MetaJson)
	}
	return core.PopulatedFieldsToMap(env.ProtoReflect())
}

func rawJSON(text string) json.RawMessage {
	if !json.Valid([]byte(text)) {
		return json.RawMessage("null")
	}
	return json.RawMessage(text)
}
