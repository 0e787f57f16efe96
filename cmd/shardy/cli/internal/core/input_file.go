package core

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// parseTime reads a point in time, or how long ago it was, in microseconds; empty text is 0.
func ParseTime(flag, text string, now time.Time) (int64, error) {
	if text == "" {
		return 0, nil
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil && at.UnixMicro() > 0 {
		return at.UnixMicro(), nil
	}
	ago, err := time.ParseDuration(text)
	if days, ok := strings.CutSuffix(text, "d"); ok {
		var n uint64
		n, err = strconv.ParseUint(days, 10, 15)
		ago = time.Duration(n) * 24 * time.Hour
	}
	if err != nil || ago < 0 || now.Add(-ago).UnixMicro() <= 0 {
		return 0, Usagef("--%s %q: want how long ago (90m, 7d) or a time like 2026-01-31T18:00:00Z", flag, text)
	}
	return now.Add(-ago).UnixMicro(), nil
}

// MaxPolicyFile bounds a file with a policy, in bytes.
const MaxPolicyFile = 1 << 20

// ParsePolicy reads a whole policy, as policy show prints it. One that leaves a field out is refused: a rule that is not
// there would be off. Only version, which is the orchestrator's, and no_worker_patience_ms, whose zero means the default, may
// be missing; so must be every field that this form gets one day, or files of today would be refused.
func ParsePolicy(data []byte) (*eventv1.Policy, error) {
	p := new(eventv1.Policy)
	if err := written.Message(data, p); err != nil {
		return nil, err
	}
	missing, err := written.Missing(data, p.ProtoReflect().Descriptor(), "version", "no_worker_patience_ms", "output_limit",
		"max_wrong_per_million", "value", "in_turn", "known_alone", "allowance", "span", "caution", "look_back", "gpu_mops")
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("%w as a whole policy: it does not say %s (shardy policy show prints a whole one)", written.ErrText, strings.Join(missing, ", "))
	}
	return p, nil
}

// readSigned reads a file with a signed text, in the form that was signed.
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

// readBinary is readInput of a file that a command has made, and that no program for texts may touch.
func (a *App) ReadBinary(name string, limit int64) ([]byte, error) {
	data, err := a.ReadInput(name, limit)
	if err != nil {
		return nil, err
	}
	if err := written.Binary(data); err != nil {
		return nil, Exitf(ExitRefused, "%s: %w", name, err)
	}
	return data, nil
}
