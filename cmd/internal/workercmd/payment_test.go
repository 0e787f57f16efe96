package workercmd

import (
	"testing"

	"github.com/spf13/cobra"
)

func TestTabGetsPayTimeoutInMilliseconds(t *testing.T) {
	var flags workerFlags
	var cmd cobra.Command
	flags.register(&cmd)
	if err := cmd.ParseFlags([]string{"--pay-timeout", "40s"}); err != nil {
		t.Fatal(err)
	}
	if got := flags.payment.browserStorage("")["shardy pay-timeout"]; got != "40000" {
		t.Errorf("got %q, want 40000", got)
	}
}
