package core

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/gateway/apischema"
	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// ParseTime parses an RFC 3339 time, or a duration before now such as 90m or 7d, and returns Unix
// microseconds. It returns 0 for empty text.
func ParseTime(flag, text string, now time.Time) (int64, error) {
	if text == "" {
		return 0, nil
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil && at.UnixMicro() > 0 {
		return at.UnixMicro(), nil
	}
	ago, err := written.Period(text)
	if err != nil || ago < 0 || now.Add(-ago).UnixMicro() <= 0 {
		return 0, Usagef("--%s %q: want a duration before now (90m, 7d) or a time such as 2026-01-31T18:00:00Z", flag, text)
	}
	return now.Add(-ago).UnixMicro(), nil
}

// MaxPolicyFile is the maximum size of a policy file, in bytes.
const MaxPolicyFile = 1 << 20

// ParsePolicy parses a complete policy in the form that "shardy policy show" prints. It rejects a
// policy that omits a field, because the zero value would silently turn that rule off.
// The exceptions are the fields of [apischema.Optional].
func ParsePolicy(data []byte) (*eventv1.Policy, error) {
	p := new(eventv1.Policy)
	if err := written.Message(data, p); err != nil {
		return nil, err
	}
	missing, err := written.Missing(data, p.ProtoReflect().Descriptor(), apischema.Optional()...)
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("%w as a complete policy: missing %s (start from the output of \"shardy policy show\")",
			written.ErrText, strings.Join(missing, ", "))
	}
	return p, nil
}

// ReadSigned reads a file that contains a signed text, such as a checkpoint, and returns the text
// in the form that was signed, undoing changes such as the line endings that an editor may have
// introduced.
func ReadSigned(name string, limit int64) ([]byte, error) {
	data, err := written.File(name, limit)
	if errors.Is(err, written.ErrTooLarge) {
		return nil, Exitf(ExitRefused, "%w", err)
	}
	if err != nil {
		return nil, err
	}
	signed, err := written.Signed(data)
	if err != nil {
		return nil, Exitf(ExitRefused, "%s: %w", name, err)
	}
	return signed, nil
}

// ReadBinary is like [submit.Workspace.ReadInput], but for a binary file that another shardy command wrote, such
// as a genesis or a proof. It rejects a file that a text editor or a text conversion has visibly
// damaged.
func (a *App) ReadBinary(name string, limit int64) ([]byte, error) {
	data, err := a.Workspace().ReadInput(name, limit)
	if err != nil {
		return nil, err
	}
	if err := written.Binary(data); err != nil {
		return nil, Exitf(ExitRefused, "%s: %w", name, err)
	}
	return data, nil
}
