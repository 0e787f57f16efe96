package core

import (
	"fmt"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/events/safetext"
)

// Printed text passes through OneLine, because worker names, failure details, labels, reasons and
// server errors are untrusted. Commands must therefore print with the methods of App instead of
// writing to App.Out or App.Err. TestCommandsDoNotWriteToStreamsDirectly in package cli enforces
// this. The progress displays, which print only numbers, are an exception.

// PrintLine prints one formatted line to stdout.
func (a *App) PrintLine(format string, args ...any) error {
	_, err := fmt.Fprintln(a.Out, OneLine(fmt.Sprintf(format, args...)))
	return err
}

// PrintBlankLine prints an empty line to stdout.
func (a *App) PrintBlankLine() { fmt.Fprintln(a.Out) }

// PrintLines prints each argument as one line to stdout.
func (a *App) PrintLines(lines ...string) error {
	for _, l := range lines {
		if err := a.PrintLine("%s", l); err != nil {
			return err
		}
	}
	return nil
}

// PrintDocument prints indented, multi-line JSON to stdout.
func (a *App) PrintDocument(text []byte) error {
	return a.PrintLines(strings.Split(string(text), "\n")...)
}

// Logf prints a status message to stderr. It prints nothing with --json, so it must not be used for
// data.
func (a *App) Logf(format string, args ...any) {
	if !a.JSON {
		a.LogLine(fmt.Sprintf(format, args...))
	}
}

// LogLine prints one line to stderr, with secrets redacted. It is safe for concurrent use.
func (a *App) LogLine(text string) {
	a.logMu.Lock()
	defer a.logMu.Unlock()
	a.writeLine(text)
}

// writeLine is LogLine for a caller that holds a.logMu.
func (a *App) writeLine(text string) {
	a.waits.loggedAt = time.Now()
	fmt.Fprintln(a.Err, OneLine(safetext.RedactText(text)))
}

// eraseProgress erases a progress line from the terminal. Its next update draws it again.
func (a *App) eraseProgress() {
	if IsTerminal(a.Err) {
		fmt.Fprint(a.Err, "\r\x1b[K")
	}
}

// OneLine makes untrusted text safe to print as one line of a terminal.
func OneLine(s string) string { return safetext.OneLine(s) }
