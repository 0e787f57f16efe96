package operator_test

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

const (
	unknownContent = "not in the store for this tenant"
	unknownModule  = "not admitted for this tenant"
)

func upload(t *testing.T, c clients, data string) *eventv1.BlobRef {
	t.Helper()
	res, err := c.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Data: []byte(data)})
	if err != nil {
		t.Fatal(err)
	}
	return res.Ref
}

func refOf(data string) *eventv1.BlobRef {
	sum := sha256.Sum256([]byte(data))
	return &eventv1.BlobRef{Sha256: sum[:], Size: uint64(len(data))}
}

// trySpec submits a job and returns the error text, or "" if the job was accepted.
func trySpec(t *testing.T, c clients, spec *eventv1.JobSpec) string {
	t.Helper()
	spec.FuelLimit = 1000
	res, err := c.SubmitJobs(t.Context(), &operatorv1.SubmitJobsRequest{Jobs: []*operatorv1.NewJob{{Spec: spec}}})
	if err != nil {
		t.Fatal(err)
	}
	return res.Jobs[0].Detail
}

func wantRefusal(t *testing.T, name, got, want string) {
	t.Helper()
	if (got == "") != (want == "") || !strings.Contains(got, want) {
		t.Errorf("%s: refusal %q, want %q", name, got, want)
	}
}

func errorText(_ any, err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func TestAnotherTenantsContentLooksMissing(t *testing.T) {
	soaktest.SkipShort(t)
	key, err := os.ReadFile("../../actors/verification/proof/testdata/groth16/verification_key.json")
	if err != nil {
		t.Fatal(err)
	}
	w := operatortest.Start(t, configWithTokens())
	module, alice, bob := w.Module(t), dial(w, "alice"), dial(w, "bob")
	own, letter := upload(t, alice, "own"), submitDeadLetters(t, w, alice, newJob(module, "dies"))[0]
	w.Do(operatortest.Hold)
	proof := func(ref *eventv1.BlobRef) *eventv1.ProofSpec {
		return &eventv1.ProofSpec{System: eventv1.ProofSystem_PROOF_SYSTEM_GROTH16_BN254, VerificationKey: ref}
	}
	pipeline := func(work *eventv1.JobSpec, manifest *eventv1.BlobRef, chunks ...*eventv1.BlobRef) string {
		work.Module, work.FuelLimit = module, 1000
		return errorText(alice.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
			Spec: &eventv1.PipelineSpec{Stages: []*eventv1.StageSpec{{Template: work}}, Manifest: manifest, Chunks: 1}, Chunks: chunks,
		}))
	}
	manifestOf := func(ref *eventv1.BlobRef) string {
		data, err := proto.Marshal(&eventv1.ChunkManifest{Chunks: []*eventv1.BlobRef{ref}})
		if err != nil {
			t.Fatal(err)
		}
		return string(data)
	}
	spaces := 0
	for name, use := range map[string]func(*eventv1.BlobRef) string{
		"lookup": func(ref *eventv1.BlobRef) string {
			return errorText(alice.PutBlob(t.Context(), &operatorv1.PutBlobRequest{Sha256: ref.Sha256}))
		},
		"input": func(ref *eventv1.BlobRef) string {
			return trySpec(t, alice, &eventv1.JobSpec{Module: module, Input: ref})
		},
		"shared data": func(ref *eventv1.BlobRef) string {
			return trySpec(t, alice, &eventv1.JobSpec{Module: module, Input: own, Shared: []*eventv1.BlobRef{ref}})
		},
		"key": func(ref *eventv1.BlobRef) string {
			return trySpec(t, alice, &eventv1.JobSpec{Module: module, Input: own, Proof: proof(ref)})
		},
		"stream": func(ref *eventv1.BlobRef) string {
			run := runJobs(t, w)
			run.send(&operatorv1.NewJob{Spec: &eventv1.JobSpec{Module: module, FuelLimit: 1000, Input: ref}})
			res, err := run.Receive()
			if err != nil {
				t.Fatal(err)
			}
			return res.Submitted[0].Detail
		},
		"chunk":    func(ref *eventv1.BlobRef) string { return pipeline(&eventv1.JobSpec{}, nil, ref) },
		"manifest": func(ref *eventv1.BlobRef) string { return pipeline(&eventv1.JobSpec{}, ref) },
		"chunk in an own manifest": func(ref *eventv1.BlobRef) string {
			return pipeline(&eventv1.JobSpec{}, upload(t, alice, manifestOf(ref)))
		},
		"shared data of a stage": func(ref *eventv1.BlobRef) string {
			return pipeline(&eventv1.JobSpec{Shared: []*eventv1.BlobRef{ref}}, nil, own)
		},
		"key of a stage": func(ref *eventv1.BlobRef) string { return pipeline(&eventv1.JobSpec{Proof: proof(ref)}, nil, own) },
		"edit": func(ref *eventv1.BlobRef) string {
			return errorText(alice.EditDeadLetter(t.Context(), &operatorv1.EditDeadLetterRequest{
				Id: letter, DryRun: true, Edit: &operatorv1.DeadLetterEdit{Input: ref},
			}))
		},
	} {
		spaces++
		secret := string(key) + strings.Repeat(" ", spaces) // a valid key that no other case uses
		if name == "manifest" {
			secret = manifestOf(upload(t, alice, secret))
		}
		missing := use(refOf(secret))
		wantRefusal(t, name+", missing", missing, unknownContent)

		ref := upload(t, bob, secret)
		bobs := &eventv1.JobSpec{Module: module, Input: ref}
		if name != "manifest" {
			bobs.Proof = proof(ref)
		}
		wantRefusal(t, name+", by its owner", trySpec(t, bob, bobs), "")
		for _, size := range []uint64{ref.Size, ref.Size + 1} {
			if got := use(&eventv1.BlobRef{Sha256: ref.Sha256, Size: size}); got != missing {
				t.Errorf("%s of another tenant: refusal %q, want %q", name, got, missing)
			}
		}
		wantRefusal(t, name+", after an own upload", use(upload(t, alice, secret)), "")
	}
}

// The second API shares only the log and the store with the first, like a restarted process or another member of a
// cluster. Inline input and the admin's uploads leave no claims, like everything in a log of an earlier release.
func TestOwnershipIsReadFromTheLog(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	second := operatortest.StartWith(t, configWithTokens(), func(d *operator.Deps) {
		d.Orchestrator, d.Log, d.Blobs, d.Catalogue = w.Host, w.Log, w.Blobs, operatortest.Catalogue{Log: w.Log}
		d.Deleter = nil // It reads the log that was just replaced.
	})
	module, alice, root := w.Module(t), dial(w, "alice"), dial(w, "root")
	try := func(token, data string) string {
		return trySpec(t, dial(second, token), &eventv1.JobSpec{Module: module, Input: refOf(data)})
	}
	wantRefusal(t, "before anything", try("alice", "output"), unknownContent)

	if _, err := w.Blobs.Put(t.Context(), []byte("output")); err != nil {
		t.Fatal(err)
	}
	w.Do(func(w *operatortest.World, task actors.Task) {
		w.Return(task, eventv1.ResultStatus_RESULT_STATUS_OK, refOf("output"))
	})
	await(t, alice, submit(t, alice, newJob(module, "inline")), verified)
	upload(t, alice, "uploaded")
	_, err := root.SubmitPipeline(t.Context(), &operatorv1.SubmitPipelineRequest{
		Chunks: []*eventv1.BlobRef{upload(t, root, "chunk")},
		Spec: &eventv1.PipelineSpec{Tenant: "alice", Stages: []*eventv1.StageSpec{{
			Template: &eventv1.JobSpec{Module: module, FuelLimit: 1000, Shared: []*eventv1.BlobRef{upload(t, root, "shared")}},
		}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, data := range []string{"output", "inline", "uploaded", "chunk", "shared"} {
		wantRefusal(t, "bob names "+data, try("bob", data), unknownContent)
		wantRefusal(t, "alice names "+data, try("alice", data), "")
		wantRefusal(t, "an operator names "+data, try("ops", data), "")
	}
}

func TestTokenWithTwoTenantsKeepsThemApart(t *testing.T) {
	cfg := configWithTokens()
	cfg.Tokens = append(cfg.Tokens, operator.Token{
		Name: "both", SHA256: operator.HashToken("both"), Role: operator.Client, Tenants: []string{"bob", "alice"},
	})
	w := operatortest.Start(t, cfg)
	w.Do(operatortest.Hold)
	module := w.Module(t)
	upload(t, dial(w, "both"), "of both")
	upload(t, dial(w, "alice"), "of alice")
	for _, c := range []struct{ token, tenant, data, want string }{
		{"alice", "alice", "of both", unknownContent},
		{"both", "alice", "of both", ""},
		{"alice", "alice", "of both", ""},
		{"bob", "bob", "of both", unknownContent},
		{"both", "bob", "of both", ""},
		{"both", "alice", "of alice", ""},
		{"both", "bob", "of alice", unknownContent},
	} {
		spec := &eventv1.JobSpec{Module: module, Tenant: c.tenant, Input: refOf(c.data)}
		wantRefusal(t, fmt.Sprint(c), trySpec(t, dial(w, c.token), spec), c.want)
	}
}

func TestModulesBelongToTheAdmittingTenant(t *testing.T) {
	w := operatortest.Start(t, configWithTokens())
	admit := func(token string, variant byte) []byte {
		module := append(bytes.Clone(operatortest.EchoModule), 11, 7, 1, 0, 0x41, 0, 0x0b, 1, variant) // a data section
		res, err := dial(w, token).AdmitModule(t.Context(), &operatorv1.AdmitModuleRequest{Module: module})
		if err != nil {
			t.Fatal(err)
		}
		return res.Module.Name
	}
	run := func(token string, module []byte) string {
		c := dial(w, token)
		return trySpec(t, c, &eventv1.JobSpec{Module: module, Input: upload(t, c, "input")})
	}
	wantList := func(token string, want ...[]byte) {
		t.Helper()
		var got [][]byte
		for req := (&operatorv1.ListModulesRequest{PageSize: 1}); ; {
			res, err := dial(w, token).ListModules(t.Context(), req)
			if err != nil || len(res.Modules) > 1 || len(res.Modules) == 0 && res.NextPageToken != "" {
				t.Fatalf("%s: page %v, %v", token, res, err)
			}
			for _, m := range res.Modules {
				got = append(got, m.Name)
			}
			if req.PageToken = res.NextPageToken; req.PageToken == "" {
				break
			}
		}
		slices.SortFunc(got, bytes.Compare)
		slices.SortFunc(want, bytes.Compare)
		if !slices.EqualFunc(got, want, bytes.Equal) {
			t.Errorf("%s lists %x, want %x", token, got, want)
		}
	}
	first, second, shared := admit("alice", 1), admit("alice", 2), admit("ops", 3)
	wantList("alice", first, second)
	wantList("bob")
	wantList("eye", first, second, shared)
	wantRefusal(t, "a module that nobody admitted", run("bob", make([]byte, 32)), unknownModule)
	wantRefusal(t, "another tenant's module", run("bob", first), unknownModule)
	wantRefusal(t, "the operator's module", run("bob", shared), "")
	admit("bob", 1)
	wantRefusal(t, "a module that both admitted", run("bob", first), "")
	wantList("alice", first, second)
	wantList("bob", first, shared)
}
