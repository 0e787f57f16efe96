package forward

import (
	"cmp"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/admission"
	"github.com/shardy-network/orchestrator/actors/assignment"
	"github.com/shardy-network/orchestrator/actors/job"
	"github.com/shardy-network/orchestrator/actors/pipeline"
	"github.com/shardy-network/orchestrator/actors/worker"
	clusterv1 "github.com/shardy-network/orchestrator/proto/shardy/cluster/v1"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
)

// roundTrip encodes, marshals and decodes a reply.
func roundTrip(t *testing.T, reply any, err error) (any, error) {
	t.Helper()
	b, failed := proto.Marshal(encodeReply(reply, err))
	if failed != nil {
		t.Fatal(failed)
	}
	a := new(clusterv1.Answer)
	if failed := proto.Unmarshal(b, a); failed != nil {
		t.Fatal(failed)
	}
	return decodeReply(a)
}

// wireNames has the errors whose name between processes differs from their name in Go.
var wireNames = map[string]string{"host.ErrUnknownEntityType": "host.ErrUnknownRoom"}

func TestRepliesRoundTrip(t *testing.T) {
	for _, want := range []any{
		nil,
		job.SubmitReply{ID: "j", Existing: true},
		pipeline.SubmitReply{ID: "p"},
		worker.ConnectReply{Tier: 2, Proven: &eventv1.Proven{Mflops: 3}, ProofValid: true, Drained: true},
		worker.AdmitReply{Tier: 1, Proven: &eventv1.Proven{Mflops: 3}, ChunkBytes: 9},
		worker.AdmitReply{Rejection: &admission.Rejection{Reason: eventv1.RejectionReason_REJECTION_REASON_NO_PROOF, Detail: "none"}},
		worker.Standing{Version: 3, Drained: true, Trusted: true, Quarantine: &eventv1.WorkerQuarantined{UntilUs: 9}},
		assignment.ReturnReply{Accepted: true},
		assignment.ReturnReply{Reject: 1},
		&eventv1.ModuleAdmitted{Size: 4},
		&eventv1.ModuleRefused{Code: "c"},
	} {
		got, err := roundTrip(t, want, nil)
		if err != nil || fmt.Sprintf("%T%+v", got, got) != fmt.Sprintf("%T%+v", want, want) && !reflect.DeepEqual(got, want) {
			t.Errorf("%+v became %+v, %v", want, got, err)
		}
	}
	if _, err := roundTrip(t, 7, nil); err == nil {
		t.Error("a reply of an unknown type was encoded without an error")
	}
}

// TestErrorsRoundTrip checks that errors.Is gives the same results on both members, and that
// namedErrors has every exported error of the entity types, the log and the host.
func TestErrorsRoundTrip(t *testing.T) {
	for name, refusal := range namedErrors {
		_, err := roundTrip(t, nil, fmt.Errorf("slot 3: %w", refusal))
		if !errors.Is(err, refusal) || err.Error() != "slot 3: "+refusal.Error() {
			t.Errorf("%s became %v", name, err)
		}
		for other, x := range namedErrors {
			if errors.Is(err, x) != errors.Is(refusal, x) {
				t.Errorf("%s and %s match differently after the round trip", name, other)
			}
		}
	}
	dirs := []string{"../../..", "../../../deletion", "../../../host", "../../../../events"}
	for _, pattern := range []string{"../../../*/declaration.go", "../../../*/*/declaration.go"} {
		declarations, err := filepath.Glob(pattern)
		if err != nil || len(declarations) == 0 {
			t.Fatalf("%s: %d files, %v", pattern, len(declarations), err)
		}
		for _, file := range declarations {
			dirs = append(dirs, filepath.Dir(file))
		}
	}
	for _, dir := range dirs {
		files, err := filepath.Glob(filepath.Join(dir, "*.go"))
		if err != nil || len(files) == 0 {
			t.Fatalf("%s: %d files, %v", dir, len(files), err)
		}
		for _, file := range files {
			if strings.HasSuffix(file, "_test.go") {
				continue
			}
			f, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			ast.Inspect(f, func(n ast.Node) bool {
				v, ok := n.(*ast.ValueSpec)
				if !ok {
					return true
				}
				for _, name := range v.Names {
					if full := f.Name.Name + "." + name.Name; strings.HasPrefix(name.Name, "Err") && namedErrors[cmp.Or(wireNames[full], full)] == nil {
						t.Errorf("%s is missing from its entity's Refusals, or from undeclaredErrors", full)
					}
				}
				return true
			})
		}
	}
}
