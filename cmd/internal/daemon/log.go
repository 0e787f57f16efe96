package daemon

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"

	"github.com/lmittmann/tint"

	"github.com/shardy-network/orchestrator/cmd/internal/cmdline"
)

// Logger returns the logger that the values of --log-format and --log-level describe.
func Logger(w io.Writer, format, level string) (*slog.Logger, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(level)); err != nil {
		return nil, cmdline.Usage(fmt.Errorf("--log-level: %w", err))
	}
	switch format {
	case "json":
		return slog.New(slog.NewJSONHandler(w, &slog.HandlerOptions{Level: l, ReplaceAttr: redactAttr})), nil
	case "text":
		return slog.New(tint.NewTextHandler(w, &tint.Options{Level: l, NoColor: !IsTerminal(w), ReplaceAttr: plainAttr})), nil
	}
	return nil, cmdline.Usage(errors.New("--log-format: must be text or json"))
}

// IsTerminal reports whether w is a terminal whose user accepts colours.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(interface{ Stat() (os.FileInfo, error) })
	if !ok || os.Getenv("NO_COLOR") != "" {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode()&os.ModeCharDevice != 0
}
