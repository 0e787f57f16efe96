package admincmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/workcmd"
	"github.com/shardy-network/orchestrator/gateway/apischema"
	"github.com/shardy-network/orchestrator/gateway/written"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// StatusCommand returns "shardy status".
func StatusCommand(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show the status of the orchestrator", Args: cobra.NoArgs, Example: "  shardy status --json",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			s, err := api.GetStatus(ctx, &operatorv1.GetStatusRequest{})
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintMessage(s)
			}
			pairs := []any{
				"node", s.Node, "version", s.Version, "key", core.Hex(s.ServerKey), "started", core.FormatTime(s.StartedUs),
				"log", fmt.Sprintf("position %d, read model %s", s.Head, core.FormatLag(s.Lag > 0, s.LagSeconds)),
				"jobs", jobsText(s),
				"not signing", s.CheckpointError, "restored", s.Restored, "disk", cmp.Or(s.DiskFull, s.DiskForecast),
				"certificate", s.CertificateWarning, "history", core.FormatHistory(s.History), "not dropping", s.History.GetError(),
			}
			for _, t := range s.Workers {
				pairs = append(pairs, fmt.Sprintf("tier %d", t.Tier), fmt.Sprintf("%d workers, %d idle", t.Connected, t.Idle))
			}
			for _, c := range s.Counters {
				pairs = append(pairs, c.Name, c.Value)
			}
			if s.Draining || s.Recovering {
				pairs = append(pairs,
					"state", strings.TrimSpace(textIf(s.Draining, "draining ")+textIf(s.Recovering, "recovering")))
			}
			return a.PrintFields(pairs...)
		}),
	}
}

// jobsText describes the open work. A client receives no counters, and no numbers of slots or tasks.
func jobsText(s *operatorv1.GetStatusResponse) string {
	slots := textIf(len(s.Counters) > 0, fmt.Sprintf("%d slots waiting, %d in flight, ", s.WaitingSlots, s.InFlight))
	return fmt.Sprintf("%d open, %s%d dead letters", s.OpenJobs, slots, s.DeadLetters)
}

func textIf(cond bool, text string) string {
	if cond {
		return text
	}
	return ""
}

// PolicyCommand returns "shardy policy".
func PolicyCommand(a *core.App) *cobra.Command {
	c := &cobra.Command{Use: "policy", Short: "Show and change the deployment's policy"}
	c.AddCommand(policyShow(a), policySet(a), policyRequireInvitation(a))
	return c
}

func policyShow(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Print the policy as JSON, in the form that \"policy set\" accepts", Args: cobra.NoArgs,
		Example: "  shardy policy show > policy.json",
		RunE: a.RunE(func(ctx context.Context, _ []string) error {
			api, err := a.Dial()
			if err != nil {
				return err
			}
			res, err := api.GetPolicy(ctx, &operatorv1.GetPolicyRequest{})
			if err != nil {
				return err
			}
			text, err := protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(res.Policy)
			if err != nil {
				return err
			}
			if a.JSON {
				return a.PrintJSON(json.RawMessage(text))
			}
			var lines bytes.Buffer // Reindent, because protojson varies its whitespace between builds.
			if err := json.Indent(&lines, text, "", "  "); err != nil {
				return err
			}
			return a.PrintDocument(lines.Bytes())
		}),
	}
}

func policySet(a *core.App) *cobra.Command {
	var reason string
	c := &cobra.Command{
		Use: "set FILE", Short: "Replace the policy for new jobs; existing jobs keep theirs", Args: cobra.ExactArgs(1),
		Long: "Replace the policy for new jobs. Existing jobs keep the policy that they were submitted with. FILE must contain a\n" + "complete policy, as printed by \"shardy policy show\". A missing rule is an error; it is not treated as switched off.\n" +
			"A retention period (retention_ms) also deletes the content of work that has already ended. A file\n" +
			"without that field leaves the period as it is, and 0 ends it.",
		Example: "  shardy policy set policy.json --reason 'more replicas' --yes",
		RunE: a.RunE(func(ctx context.Context, args []string) error {
			if reason == "" {
				return core.Usagef("--reason is required")
			}
			data, err := a.Workspace().ReadInput(args[0], core.MaxPolicyFile)
			if err != nil {
				return err
			}
			p, err := core.ParsePolicy(data)
			if err != nil {
				return core.Usagef("%s: %w", args[0], err)
			}
			var fields map[string]any
			if err := written.JSON(data, &fields); err != nil {
				return err
			}
			api, err := a.Dial()
			if err != nil {
				return err
			}
			if p.RequireInvitation != nil || p.RetentionMs != 0 { // A release without pools would store these and ignore them.
				if _, err := api.ListPools(ctx, &operatorv1.ListPoolsRequest{}); err != nil {
					return fmt.Errorf("require_invitation and retention_ms: %w", err)
				}
			}
			question := "replace the policy for all future jobs"
			if p.RetentionMs != 0 {
				question += ", and " + retentionText(p.RetentionMs)
			}
			if p.MinWorkerVersion != "" {
				if err := checkModeration(ctx, api); err != nil {
					return err
				}
				question += ", and stop all workers that are older than " + p.MinWorkerVersion
			}
			if err := a.Confirm("%s", question); err != nil {
				return err
			}
			_, err = api.ChangePolicy(ctx, &operatorv1.ChangePolicyRequest{
				Policy: p, Reason: reason, StatedFields: apischema.Stated(fields),
			})
			return workcmd.ReportDone(a, err, "policy", "changed")
		}),
	}
	c.Flags().StringVar(&reason, "reason", "", "reason to record in the event log (required)")
	return c
}

// checkModeration fails if the orchestrator's release would store min_worker_version and ignore it. Such a release also
// lacks ModerationService. Any other refuses this request, which names no worker, as invalid.
func checkModeration(ctx context.Context, api *core.Client) error {
	_, err := api.ModerateName(ctx, &operatorv1.ModerateNameRequest{})
	if connect.CodeOf(err) == connect.CodeInvalidArgument {
		return nil
	}
	return err
}

// VersionCommand returns "shardy version".
func VersionCommand(a *core.App) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of this build", Args: cobra.NoArgs, Example: "  shardy version --json",
		RunE: a.RunE(func(context.Context, []string) error {
			b := cmdline.ReadBuildInfo()
			if a.JSON {
				return a.PrintJSON(b)
			}
			return a.PrintLine("%s", b)
		}),
	}
}
