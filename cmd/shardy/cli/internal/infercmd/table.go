package infercmd

import (
	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/gateway/client/inference/dataset"
)

func addTableFlags(o *dataset.TableOptions, c *cobra.Command) {
	f := c.Flags()
	f.StringSliceVar(&o.Columns, "columns", nil, "columns of a table that supply the inputs, in order: names, positions from 1, or ranges such as 2-5 (default: those named after the inputs, otherwise all)")
	f.StringVar(&o.IDColumn, "id-column", "", "name or position of the column of a table that identifies each sample in the results")
	f.StringVar(&o.Header, "header", "", "whether the first row of a table names its columns: yes or no (default: detected, and refused if ambiguous)")
	f.StringVar(&o.Decimal, "decimal", "", "decimal mark of a table, which may then have thousands separators: point or comma (default: detected, and refused if ambiguous)")
}
