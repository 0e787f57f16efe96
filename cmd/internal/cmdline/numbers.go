package cmdline

import (
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/gateway/written/flagvalue"
)

// ReadNumbers applies [flagvalue.ReadNumber] to the flags of c and of its subcommands.
func ReadNumbers(c *cobra.Command) {
	c.Flags().VisitAll(flagvalue.ReadNumber)
	c.PersistentFlags().VisitAll(flagvalue.ReadNumber)
	for _, sub := range c.Commands() {
		ReadNumbers(sub)
	}
}
