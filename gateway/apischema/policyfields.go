// Package apischema has the rules about the API's messages that the server and its clients share.
// [IdempotentProcedures] names the released procedures that are safe to repeat although the schema does not say so.
//
// The rest concerns the policy. The package derives from the schema how each field is treated, so that a new field
// needs no entry in a list, and keeps a change from resetting the fields that its author does not know.
//
// A change replaces the whole policy. A client or a file of an earlier release lacks the fields that were added since,
// and a decoded message does not distinguish them from zeros. A change therefore comes with the list of its stated
// fields: paths such as admission.quarantine, separated by commas.
//
// This package is not offered to other programs, and may change in any release.
package apischema

import (
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// Stated lists the fields that the decoded JSON form of a policy contains, even as zero or null.
func Stated(object map[string]any) string {
	return strings.Join(paths(object, policyMessage, ""), ",")
}

func paths(object map[string]any, m protoreflect.MessageDescriptor, prefix string) (all []string) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		value, ok := object[f.TextName()]
		if !ok {
			value, ok = object[f.JSONName()]
		}
		if ok {
			all = append(all, prefix+f.TextName())
		}
		if inner, ok := value.(map[string]any); ok && f.Message() != nil {
			all = append(all, paths(inner, f.Message(), prefix+f.TextName()+".")...)
		}
	}
	return all
}

// Keep returns a copy of next in which each of the [Added] fields that is zero and not stated has its value from
// current. It also returns the paths of the fields that this has changed.
func Keep(next, current *eventv1.Policy, stated string) (merged *eventv1.Policy, kept []string) {
	merged = proto.CloneOf(next)
	stated = "," + strings.ReplaceAll(stated, " ", "") + ","
	for path := range strings.SplitSeq(Added, ",") {
		to, f := find(merged.ProtoReflect(), path)
		from, _ := find(current.ProtoReflect(), path)
		if to.IsValid() && !to.Has(f) && from.Has(f) && !strings.Contains(stated, ","+path+",") {
			to.Set(f, from.Get(f))
			kept = append(kept, path)
		}
	}
	if q := merged.GetAdmission().GetQuarantine(); q != nil && proto.Size(q) == 0 &&
		current.GetAdmission().GetQuarantine() == nil {
		merged.Admission.Quarantine = nil // The mark is not a change.
	}
	return merged, kept
}

// Mark returns a policy for a client to edit. If it has one of the [Added] fields, the result has an
// admission.quarantine, which means the defaults if it is empty. That mark returns from a client that knows those
// fields, even from one that cannot state them, and is lost in any other.
func Mark(p *eventv1.Policy) *eventv1.Policy {
	if p.GetAdmission() == nil || p.Admission.Quarantine != nil {
		return p
	}
	for path := range strings.SplitSeq(Added, ",") {
		if m, f := find(p.ProtoReflect(), path); m.Has(f) {
			p = proto.CloneOf(p)
			p.Admission.Quarantine = new(eventv1.QuarantinePolicy)
			break
		}
	}
	return p
}

// Implied returns the fields that the sender of a policy must know, judging by the mark of [Mark].
func Implied(p *eventv1.Policy) string {
	if p.GetAdmission().GetQuarantine() == nil {
		return ""
	}
	return addedInRules4
}

// find returns the field at a path, and the message that has it. That message is invalid if it is not set.
func find(m protoreflect.Message, path string) (protoreflect.Message, protoreflect.FieldDescriptor) {
	name, rest, nested := strings.Cut(path, ".")
	f := m.Descriptor().Fields().ByTextName(name)
	if nested {
		return find(m.Get(f).Message(), rest)
	}
	return m, f
}
