package core

import (
	"bufio"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"
	"time"

	"golang.org/x/term"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/shardy-network/orchestrator/events/phrase"
	"github.com/shardy-network/orchestrator/gateway/client/submit"
)

// PrintJSON prints v as one line of JSON.
func (a *App) PrintJSON(v any) error {
	line, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return a.PrintLines(string(line))
}

// PrintMessage prints m as one line of JSON in the form of [MessageToMap].
func (a *App) PrintMessage(m proto.Message) error { return a.PrintJSON(MessageToMap(m.ProtoReflect())) }

// MessageToMap converts a message to the form that JSON.md specifies. Fields have their schema
// names, every scalar is present, bytes are hex, 64-bit integers are numbers, and enum values are
// lower case without the type prefix. Unset nested messages are omitted.
func MessageToMap(m protoreflect.Message) map[string]any { return messageToMap(m, true) }

// PopulatedFieldsToMap is like [MessageToMap] but omits all unset fields. It keeps printed events
// short.
func PopulatedFieldsToMap(m protoreflect.Message) map[string]any { return messageToMap(m, false) }

func messageToMap(m protoreflect.Message, all bool) map[string]any {
	out := map[string]any{}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		name := string(f.Name())
		switch {
		case !m.Has(f) && (!all || f.ContainingOneof() != nil):
		case f.IsList():
			list := m.Get(f).List()
			items := make([]any, list.Len())
			for j := range items {
				items[j] = fieldValue(f, list.Get(j), all)
			}
			out[name] = items
		case f.Kind() == protoreflect.MessageKind && !m.Has(f):
		default:
			out[name] = fieldValue(f, m.Get(f), all)
		}
	}
	return out
}

func fieldValue(f protoreflect.FieldDescriptor, v protoreflect.Value, all bool) any {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return messageToMap(v.Message(), all)
	case protoreflect.BytesKind:
		return hex.EncodeToString(v.Bytes())
	case protoreflect.EnumKind:
		return phrase.Name(f.Enum(), v.Enum())
	default:
		return v.Interface()
	}
}

// EnumName returns the name of an enum value in lower case, without the type prefix.
func EnumName(e protoreflect.Enum) string { return phrase.Name(e.Descriptor(), e.Number()) }

// PrintTable prints aligned columns. The heading holds the column names, separated by spaces. An
// empty cell is printed as "-".
func (a *App) PrintTable(heading string, rows func(row func(cells ...any))) error {
	w := tabwriter.NewWriter(a.Out, 2, 8, 2, ' ', 0)
	fmt.Fprintln(w, strings.ReplaceAll(OneLine(heading), " ", "\t"))
	rows(func(cells ...any) {
		for i, c := range cells {
			if i > 0 {
				fmt.Fprint(w, "\t")
			}
			text := OneLine(fmt.Sprint(c))
			if text == "" {
				text = "-"
			}
			fmt.Fprint(w, text)
		}
		fmt.Fprintln(w)
	})
	return w.Flush()
}

// PrintFields prints alternating names and values as aligned "name: value" lines. It skips empty
// values.
func (a *App) PrintFields(pairs ...any) error {
	w := tabwriter.NewWriter(a.Out, 2, 8, 2, ' ', 0)
	for i := 0; i+1 < len(pairs); i += 2 {
		if text := fmt.Sprint(pairs[i+1]); text != "" {
			fmt.Fprintf(w, "%v:\t%s\n", pairs[i], OneLine(text))
		}
	}
	return w.Flush()
}

// FormatTime formats Unix microseconds as RFC 3339 in UTC, with milliseconds. It returns "" for 0.
func FormatTime(us int64) string {
	if us == 0 {
		return ""
	}
	return time.UnixMicro(us).UTC().Format("2006-01-02T15:04:05.000Z")
}

// Hex returns b in lower-case hexadecimal.
func Hex(b []byte) string { return hex.EncodeToString(b) }

// FormatLag describes how far a reader is behind the event log. Whether it is behind must be known
// separately, because earlier releases do not report the seconds.
func FormatLag(behind bool, seconds float64) string {
	switch {
	case seconds >= 0.05:
		return fmt.Sprintf("%.1f s behind", seconds)
	case behind || seconds > 0:
		return "catching up"
	}
	return "up to date"
}

// IsTerminal reports whether the stream v is a terminal.
func IsTerminal(v any) bool {
	f, ok := v.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Confirm asks the user to confirm an irreversible action, and returns an error if the user
// declines. With --yes it does not ask. Without --yes and without a terminal it returns a usage
// error.
func (a *App) Confirm(format string, args ...any) error {
	if a.Yes {
		return nil
	}
	question := fmt.Sprintf(format, args...)
	if !IsTerminal(a.In) || !IsTerminal(a.Err) {
		return Usagef("%s? use --yes to confirm", question)
	}
	a.logMu.Lock() // The notice of a wait would erase the question.
	defer a.logMu.Unlock()
	fmt.Fprintf(a.Err, "%s? [y/N] ", OneLine(question))
	line, err := bufio.NewReader(a.In).ReadString('\n')
	if err != nil && line == "" {
		return Exitf(ExitFailed, "not confirmed")
	}
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return Exitf(ExitFailed, "not confirmed")
	}
	return nil
}

// FormatBytes formats a size with a binary unit, for example "1.5 MiB".
func FormatBytes(n uint64) string { return submit.FormatBytes(n) }

// WriteAll writes data to w and returns only the error.
func WriteAll(w io.Writer, data []byte) error {
	_, err := w.Write(data)
	return err
}
