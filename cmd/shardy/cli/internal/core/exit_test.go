package core

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

func TestOutermostErrorChoosesTheExitCode(t *testing.T) {
	for want, err := range map[int]error{
		ExitUsage:    submit.Usagef("%w", Exitf(ExitNotFound, "inner")),
		ExitNotFound: Exitf(ExitNotFound, "%w", submit.Refusedf("inner")),
		ExitRefused:  errors.Join(io.EOF, fmt.Errorf("context: %w", submit.Refusedf("first")), Usagef("second")),
		ExitFailed:   submit.Failedf("%w", fs.ErrNotExist),
	} {
		if got := ExitCode(err); got != want {
			t.Errorf("%v: got %d, want %d", err, got, want)
		}
	}
}
