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
)

// printJSON prints one document on one line.
func (a *App) PrintJSON(v any) error {
	line, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return a.PrintLines(string(line))
}

// printMessage prints a message as the contract has it.
func (a *App) PrintMessage(m proto.Message) error { return a.PrintJSON(MessageToMap(m.ProtoReflect())) }

// plainMessage turns a message into what JSON.md promises: names as in the schema, every scalar, bytes in hex, 64-bit
// numbers as numbers, enum values in lower case without their type's name; messages that are not set are left out.
func MessageToMap(m protoreflect.Message) map[string]any { return messageToMap(m, true) }

// setFields is plainMessage without the fields that are not set: facts are long enough.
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

// name is an enum value for people.
func EnumName(e protoreflect.Enum) string { return phrase.Name(e.Descriptor(), e.Number()) }

// parseEnum is the inverse of phrase.Name; empty text is the zero value.
func ParseEnum[E interface {
	protoreflect.Enum
	~int32
}](flag, text string) (E, error) {
	var zero E
	if text == "" {
		return zero, nil
	}
	values := zero.Descriptor().Values()
	var known []string
	for i := range values.Len() {
		n := values.Get(i).Number()
		s := phrase.Name(zero.Descriptor(), n)
		if s == text {
			return E(n), nil
		}
		if n != 0 {
			known = append(known, s)
		}
	}
	return zero, Usagef("--%s %q: want one of %s", flag, text, strings.Join(known, ", "))
}

// table prints aligned columns under a heading.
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

// facts prints names and values, one a line.
func (a *App) PrintFields(pairs ...any) error {
	w := tabwriter.NewWriter(a.Out, 2, 8, 2, ' ', 0)
	for i := 0; i+1 < len(pairs); i += 2 {
		if text := fmt.Sprint(pairs[i+1]); text != "" {
			fmt.Fprintf(w, "%v:\t%s\n", pairs[i], OneLine(text))
		}
	}
	return w.Flush()
}

func FormatTime(us int64) string {
	if us == 0 {
		return ""
	}
	return time.UnixMicro(us).UTC().Format("2006-01-02T15:04:05.000Z")
}

func Hex(b []byte) string { return hex.EncodeToString(b) }

func FormatBytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	size, i := float64(n)/unit, 0
	for size >= unit && i < 4 {
		size /= unit
		i++
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGTP"[i])
}

func IsTerminal(v any) bool {
	f, ok := v.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// terminalWidth is how many characters a line has; 0: it is no terminal.
func TerminalWidth(v any) int {
	if !IsTerminal(v) {
		return 0
	}
	width, _, err := term.GetSize(int(v.(*os.File).Fd()))
	if err != nil {
		return 0
	}
	return width
}

// confirm asks before something that cannot be undone. Without a terminal to ask on, only --yes lets it happen.
func (a *App) Confirm(format string, args ...any) error {
	if a.Yes {
		return nil
	}
	question := fmt.Sprintf(format, args...)
	if !IsTerminal(a.In) || !IsTerminal(a.Err) {
		return Usagef("%s? say --yes", question)
	}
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

// readInput reads a file, or stdin for "-", up to a limit.
func (a *App) ReadInput(name string, limit int64) ([]byte, error) {
	if err := a.DeclareInput(name); err != nil {
		return nil, err
	}
	var r io.Reader = a.In
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		r = f
	}
	data, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err == nil && int64(len(data)) > limit {
		err = Usagef("%s is above %s", name, FormatBytes(uint64(limit)))
	}
	return data, err
}
