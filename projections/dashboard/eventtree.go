package dashboard

import (
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// treeNode is a protobuf field prepared for display. It has either a value or children.
type treeNode struct {
	Name     string
	Text     string // formatted value
	Kind     string // text, number, bytes, enum, time, bool, list, message or note
	Href     string // link target of the value, if any
	Children []treeNode
}

// These limits bound the display of a protobuf message as a tree of fields. A note in the tree
// marks each omission.
const (
	treeDepth = 12
	treeWidth = 64  // elements per list
	treeNodes = 800 // nodes per tree
	treeText  = 512 // bytes per string
	treeBytes = 64  // bytes shown in hex per value
)

// messageTree returns the populated fields of m, ordered by field number.
func messageTree(m proto.Message) []treeNode {
	if m == nil {
		return nil
	}
	left := treeNodes
	return messageNodes(m.ProtoReflect(), treeDepth, &left)
}

func messageNodes(m protoreflect.Message, depth int, left *int) []treeNode {
	var leaves []treeNode
	var set []protoreflect.FieldDescriptor
	m.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		set = append(set, f)
		return true
	})
	slices.SortFunc(set, func(a, b protoreflect.FieldDescriptor) int { return int(a.Number()) - int(b.Number()) })
	for _, f := range set {
		if *left <= 0 {
			return append(leaves, treeNode{Name: "…", Text: "more fields are not shown", Kind: "note"})
		}
		leaves = append(leaves, fieldNode(f, m.Get(f), depth, left))
	}
	if n := len(m.GetUnknown()); n > 0 {
		leaves = append(leaves, treeNode{Name: "…", Text: fmt.Sprintf("%s of fields unknown to this version", formatBytes(uint64(n))), Kind: "note"})
	}
	return leaves
}

func fieldNode(f protoreflect.FieldDescriptor, v protoreflect.Value, depth int, left *int) treeNode {
	name := string(f.Name())
	if !f.IsList() {
		return valueNode(name, f, v, depth, left)
	}
	list := v.List()
	if isScalarList(f) {
		return scalarListNode(name, f, list, left)
	}
	out := treeNode{Name: name, Kind: "list", Text: strconv.Itoa(list.Len())}
	for i := range list.Len() {
		if i == treeWidth || *left <= 0 {
			out.Children = append(out.Children, treeNode{Name: "…", Text: fmt.Sprintf("%d more", list.Len()-i), Kind: "note"})
			break
		}
		out.Children = append(out.Children, valueNode(strconv.Itoa(i), f, list.Get(i), depth, left))
	}
	return out
}

// isScalarList reports whether the elements of a repeated field are short enough to be shown on one
// line.
func isScalarList(f protoreflect.FieldDescriptor) bool {
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind, protoreflect.BytesKind, protoreflect.StringKind:
		return false
	}
	return true
}

func scalarListNode(name string, f protoreflect.FieldDescriptor, list protoreflect.List, left *int) treeNode {
	var texts []string
	out := treeNode{Name: name}
	for i := range list.Len() {
		if i == treeWidth {
			texts = append(texts, fmt.Sprintf("and %d more", list.Len()-i))
			break
		}
		v := valueNode("", f, list.Get(i), 0, left)
		out.Kind = v.Kind
		texts = append(texts, v.Text)
	}
	out.Text = strings.Join(texts, ", ")
	return out
}

func valueNode(name string, f protoreflect.FieldDescriptor, v protoreflect.Value, depth int, left *int) treeNode {
	*left--
	out := treeNode{Name: name}
	switch f.Kind() {
	case protoreflect.MessageKind, protoreflect.GroupKind:
		out.Kind = "message"
		if depth <= 0 {
			out.Text = "too deep to show"
			return out
		}
		out.Children = messageNodes(v.Message(), depth-1, left)
	case protoreflect.EnumKind:
		out.Kind, out.Text = "enum", strconv.Itoa(int(v.Enum()))
		if d := f.Enum().Values().ByNumber(v.Enum()); d != nil {
			out.Text = string(d.Name())
		}
	case protoreflect.BytesKind:
		out.Kind, out.Text, out.Href = "bytes", bytesText(v.Bytes()), bytesLink(f, v.Bytes())
	case protoreflect.StringKind:
		out.Kind, out.Text, out.Href = "text", clipText(v.String(), treeText), textLink(f, v.String())
	case protoreflect.BoolKind:
		out.Kind, out.Text = "bool", strconv.FormatBool(v.Bool())
	default:
		out.Kind, out.Text = "number", fmt.Sprint(v.Interface())
		if strings.HasSuffix(string(f.Name()), "_us") && f.Kind() == protoreflect.Int64Kind {
			out.Kind, out.Text = "time", out.Text+" · "+time.UnixMicro(v.Int()).UTC().Format("2006-01-02 15:04:05.000000")
		}
	}
	return out
}

func bytesText(b []byte) string {
	if len(b) <= treeBytes {
		return hex.EncodeToString(b)
	}
	return fmt.Sprintf("%x… (%s)", b[:treeBytes], formatBytes(uint64(len(b))))
}

// clipText truncates s to limit bytes at a rune boundary and appends an ellipsis if it does.
func clipText(s string, limit int) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= limit {
		return s
	}
	cut := limit
	for cut > 0 && s[cut]&0xC0 == 0x80 {
		cut--
	}
	return s[:cut] + "…"
}

// bytesLink returns the link to a worker's page if the field is a worker key, and "" otherwise.
func bytesLink(f protoreflect.FieldDescriptor, b []byte) string {
	if len(b) != 32 || f.Name() != "worker" && f.FullName() != "shardy.event.v1.WorkerRegistered.key" {
		return ""
	}
	return linkWorker(b)
}

// textLink returns the link to a job or pipeline if the field is its ID, and "" otherwise.
func textLink(f protoreflect.FieldDescriptor, s string) string {
	switch f.Name() {
	case "pipeline":
		return pipelineSpan(s).Href
	case "replaces", "replaced_by":
		return jobSpan(s).Href
	}
	return ""
}
