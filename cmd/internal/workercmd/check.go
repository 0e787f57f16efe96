package workercmd

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/cmd/internal/daemon"
	"github.com/shardy-network/orchestrator/events/blocks"
	"github.com/shardy-network/orchestrator/gateway/agent/sandbox"
)

// check validates the flags that need no key. It also normalises the addresses and reads the invitation.
func (f *workerFlags) check(cmd *cobra.Command) (err error) {
	if f.maxChunkMiB > blocks.MaxBytes/mebibyte {
		return cmdline.Usage(fmt.Errorf("--max-chunk %d: must be 0 to %d MiB", f.maxChunkMiB, blocks.MaxBytes/mebibyte))
	}
	f.servers, err = cleanServers("--server", f.servers)
	if err != nil {
		return err
	}
	if err := f.readInvitation(cmd); err != nil {
		return err
	}
	if f.guest.summary < 0 {
		return cmdline.Usagef("--summary-interval %s: must not be negative", f.guest.summary)
	}
	if err := f.checkBrowser(); err != nil {
		return err
	}
	if f.nice < 0 || f.nice > 19 {
		return cmdline.Usage(fmt.Errorf("--nice %d: must be 0 to 19", f.nice))
	}
	if f.receiptsMiB < 0 || f.receiptsMiB > 1<<20 {
		return cmdline.Usage(fmt.Errorf("--receipts %d: must be 1 MiB to 1 TiB, or 0", f.receiptsMiB))
	}
	if !slices.Contains([]string{"", "lie", "collude", "drop"}, f.dishonest) {
		return cmdline.Usage(fmt.Errorf("--dishonest %q: must be lie, collude or drop", f.dishonest))
	}
	return nil
}

// CheckServiceFlags validates the arguments of a worker that will run as a service, whose errors nobody would see. It
// writes no file. The error matches pflag.ErrHelp if the arguments ask for help.
func CheckServiceFlags(args []string) error {
	f, err := Invocation{Args: args}.parse()
	if err != nil {
		return err
	}
	cmd := f.cmd
	if f.invitation != "" || f.invitationFile == "" && os.Getenv(invitationVariable) != "" {
		return cmdline.Usagef("a service needs its invitation in a file: use --invitation-file")
	}
	if err := f.check(cmd); err != nil {
		return err
	}
	_, logErr := daemon.Logger(io.Discard, f.logFormat, f.logLevel)
	_, operatorErr := f.chooseOperators(cmd)
	_, walletErr := f.wallet(nil) // The key may not exist yet.
	if err := errors.Join(logErr, operatorErr, walletErr, sandbox.Config{Engine: f.engine}.Validate()); err != nil {
		return cmdline.Usage(err)
	}
	return nil
}
