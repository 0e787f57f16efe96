package workercmd

import (
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/flaggroup"
	"github.com/shardy-network/orchestrator/events/x/publictext"
)

// displayName is the value of --display-name.
type displayName string

func (n *displayName) register(cmd *cobra.Command) {
	cmd.Flags().Var(n, "display-name",
		"name for the operator's public leaderboard, at most 32 characters; start without it to withdraw the name")
	flaggroup.Add(cmd, "Identity", "display-name")
}

func (n *displayName) String() string { return string(*n) }

func (n *displayName) Type() string { return "string" }

func (n *displayName) Set(text string) error {
	*n = displayName(text)
	return publictext.DisplayName.Check(text)
}
