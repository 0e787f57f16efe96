package workercmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shardy-network/orchestrator/actors/pool"
	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
	"github.com/shardy-network/orchestrator/gateway/written"
)

const invitationVariable = "SHARDY_INVITATION"

// readInvitation sets f.invitation from the flags or the environment, and checks its form. Its errors never quote the
// invitation. An empty flag or file is an error, because the worker would otherwise connect without a pool.
func (f *workerFlags) readInvitation(cmd *cobra.Command) error {
	source := "--invitation"
	switch fromFlag, fromFile := cmd.Flags().Changed("invitation"), cmd.Flags().Changed("invitation-file"); {
	case fromFlag && fromFile:
		return cmdline.Usage(errors.New("--invitation and --invitation-file: set only one of them"))
	case fromFile && strings.Contains(f.invitationFile, "shardy-invitation."):
		return cmdline.Usage(errors.New("--invitation-file: want the name of a file; use --invitation for the invitation itself"))
	case fromFile:
		data, err := written.File(f.invitationFile, 4096)
		if err != nil {
			return fmt.Errorf("--invitation-file: %w", err)
		}
		f.invitation = string(data)
		source = "--invitation-file"
	case !fromFlag:
		f.invitation = os.Getenv(invitationVariable)
		source = invitationVariable
		if f.invitation == "" {
			return nil
		}
	}
	invitation, err := cleanInvitation(f.invitation)
	if err != nil {
		return cmdline.Usage(fmt.Errorf("%s: %w", source, err))
	}
	f.invitation = invitation
	return nil
}

func readInvitationFile(name string) (string, error) {
	data, err := written.File(name, 4096)
	if err != nil {
		return "", err
	}
	return cleanInvitation(string(data))
}

// cleanInvitation returns the invitation in text, which may also be the link for a browser.
func cleanInvitation(text string) (string, error) {
	_, fragment, _ := strings.Cut(text, "#invitation=")
	invitation := strings.Trim(cmp.Or(fragment, text), "\ufeff \t\r\n")
	_, _, err := pool.ParseInvitation(invitation)
	return invitation, err
}
