package apischema

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// released describes the messages of the policy as earlier releases know them, so it never changes. A new field has a
// higher number, or is in a message without an entry.
var released = map[protoreflect.Name]struct {
	required protoreflect.FieldNumber // the last field that a policy file must contain
	known    protoreflect.FieldNumber // the last field that was added before rules version 4
}{
	"Policy":          {required: 11, known: 13},
	"JobPolicy":       {required: 10, known: 16},
	"AdmissionPolicy": {required: 3, known: 3},
	"TierFloor":       {required: 3, known: 4},
	"AllowancePolicy": {required: 0, known: 3},
}

var policyMessage = new(eventv1.Policy).ProtoReflect().Descriptor()

// Optional returns the names of the fields, at any depth, that a policy file may omit. They include every new field,
// because existing files would otherwise be rejected.
func Optional() []protoreflect.Name { return optional(policyMessage) }

func optional(m protoreflect.MessageDescriptor) (names []protoreflect.Name) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		if f.Number() > released[m.Name()].required {
			names = append(names, f.Name())
		}
		if f.Message() != nil {
			names = append(names, optional(f.Message())...)
		}
	}
	return names
}

// Added lists the fields that keep their value unless a change states them. They include every new field.
var Added = addedInRules4 + "," + strings.Join(addedLater(policyMessage, ""), ",")

const addedInRules4 = "retention_ms,admission.quarantine," +
	"standard.wait_for_stragglers,stress.wait_for_stragglers,lite_test.wait_for_stragglers"

// addedLater returns the paths of the fields below m that are newer than rules version 4.
func addedLater(m protoreflect.MessageDescriptor, prefix string) (paths []string) {
	for i := range m.Fields().Len() {
		f := m.Fields().Get(i)
		path := prefix + f.TextName()
		switch {
		case path == "require_invitation": // The policy entity itself keeps this field.
		case slices.Contains(strings.Split(addedInRules4, ","), path):
		case f.Number() > released[m.Name()].known:
			paths = append(paths, path)
		case f.Message() != nil:
			paths = append(paths, addedLater(f.Message(), path+".")...)
		}
	}
	return paths
}

// Overrides returns the settings of p that a client may request, or nil if p is nil. A client states them as a
// JobPolicy for a stage, and as PolicyOverrides for a single job. The two messages have the same names for them.
func Overrides(p *eventv1.JobPolicy) *operatorv1.PolicyOverrides {
	if p == nil {
		return nil
	}
	overrides := new(operatorv1.PolicyOverrides)
	to := overrides.ProtoReflect()
	for f, value := range p.ProtoReflect().Range {
		if same := to.Descriptor().Fields().ByName(f.Name()); same != nil {
			to.Set(same, value)
		}
	}
	return overrides
}
