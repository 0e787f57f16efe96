package wire

import (
	"github.com/shardy-network/orchestrator/events/blocks"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

const (
	// Version is the protocol version that this package implements.
	Version = 1
	// Subprotocol is the WebSocket subprotocol name of the worker protocol.
	Subprotocol = "shardy.worker.v1"
	// MaxMeta is the maximum size in bytes of an encoded message, excluding its payload.
	MaxMeta = 256 << 10
	// MaxTokens is the maximum number of tokens in one message.
	MaxTokens = 4096
	// MaxProof is the maximum size in bytes of a result's additional proof.
	MaxProof = 64 << 10
	// MaxReceipts is the maximum size in bytes of the body of a Receipts message.
	MaxReceipts = 128 << 10
	// MaxRequestedReceipts is the maximum number of results in a ReceiptRequest.
	MaxRequestedReceipts = 256
	// MaxDetail is the maximum size in bytes of a human-readable text.
	MaxDetail = 4096
	// MaxProgressText is the maximum size in bytes of each stream's end in a TaskProgress.
	MaxProgressText = 1024

	keySize       = 32
	sumSize       = 32
	signatureSize = 64
	maxNonce      = 64
	maxName       = 256
	// maxShape is the maximum number of dimensions in a message. The gateway applies the stricter
	// limit of 8 to results.
	maxShape = 32
	// maxShared is the maximum number of shared blobs in a message. A job has a stricter limit.
	maxShared = 256
	// maxChallengeInput is the maximum size in bytes of the input in a BenchmarkChallenge.
	maxChallengeInput = 64 << 10
	// maxChallengeOutput is the maximum size in bytes of the output in a BenchmarkAnswer.
	maxChallengeOutput = 64 << 10
)

type bounds struct{ err *Error }

func (b *bounds) check(ok bool, field string) {
	if !ok && b.err == nil {
		b.err = Errorf(workerv1.ErrorCode_ERROR_CODE_MALFORMED, "field %s is missing or out of bounds", field)
	}
}

func (b *bounds) size(n, want int, field string) { b.check(n == want, field) }

func (b *bounds) optional(n, want int, field string) { b.check(n == 0 || n == want, field) }

func (b *bounds) atMost(n, limit int, field string) { b.check(n <= limit, field) }

func (b *bounds) result() error {
	if b.err == nil {
		return nil
	}
	return b.err
}

func checkFromWorker(m *workerv1.FromWorker) error {
	var b bounds
	switch k := m.GetKind().(type) {
	case *workerv1.FromWorker_Hello:
		b.size(len(k.Hello.GetPublicKey()), keySize, "public_key")
		b.optional(len(k.Hello.GetOwnerKey()), keySize, "owner_key")
	case *workerv1.FromWorker_Proof:
		b.size(len(k.Proof.GetSignature()), signatureSize, "signature")
		b.optional(len(k.Proof.GetOwnerSignature()), signatureSize, "owner_signature")
		b.atMost(len(k.Proof.GetHeld()), MaxTokens, "held")
		b.atMost(len(k.Proof.GetInvitation()), maxName, "invitation")
		b.partial(k.Proof.GetPartialInput(), "partial_input")
	case *workerv1.FromWorker_ProfileV2:
		b.profile(k.ProfileV2.GetProfile())
	case *workerv1.FromWorker_BenchmarkAnswer:
		b.atMost(len(k.BenchmarkAnswer.GetNonce()), maxNonce, "nonce")
		b.optional(len(k.BenchmarkAnswer.GetDigest()), sumSize, "digest")
		b.atMost(len(k.BenchmarkAnswer.GetFailure()), MaxDetail, "failure")
		b.atMost(len(k.BenchmarkAnswer.GetOutput()), maxChallengeOutput, "output")
	case *workerv1.FromWorker_Credits:
	case *workerv1.FromWorker_TaskAck:
		n := len(k.TaskAck.GetTokens())
		b.check(n > 0 && n <= MaxTokens, "tokens")
	case *workerv1.FromWorker_TaskProgress:
		b.check(k.TaskProgress.GetPermille() <= 1000, "permille")
		b.atMost(len(k.TaskProgress.GetStdout()), MaxProgressText, "stdout")
		b.atMost(len(k.TaskProgress.GetStderr()), MaxProgressText, "stderr")
	case *workerv1.FromWorker_TaskResult:
		b.size(len(k.TaskResult.GetOutputSha256()), sumSize, "output_sha256")
		b.atMost(len(k.TaskResult.GetShape()), maxShape, "shape")
		b.atMost(len(k.TaskResult.GetAttestation()), 2*signatureSize, "attestation")
		b.atMost(len(k.TaskResult.GetProof()), MaxProof, "proof")
		b.check(k.TaskResult.GetOutputOffset() <= k.TaskResult.GetOutputSize(), "output_offset")
		list := blocks.Hashes(k.TaskResult.GetBlockSha256())
		b.check(len(list) == 0 || list.Covers(k.TaskResult.GetOutputSize()) && k.TaskResult.GetOutputOffset() == 0, "block_sha256")
	case *workerv1.FromWorker_ResultBlock:
		b.check(k.ResultBlock.GetSize() > 0 && k.ResultBlock.GetSize() <= blocks.Size, "size")
	case *workerv1.FromWorker_TaskFailed:
		b.atMost(len(k.TaskFailed.GetDetail()), MaxDetail, "detail")
	case *workerv1.FromWorker_ReceiptRequest:
		results := k.ReceiptRequest.GetResults()
		b.check(len(results) > 0 && len(results) <= MaxRequestedReceipts, "results")
		for _, r := range results {
			b.atMost(len(r.GetJob()), maxName, "job")
		}
	case *workerv1.FromWorker_Drain:
		b.atMost(len(k.Drain.GetReason()), MaxDetail, "reason")
	default:
		b.check(false, "kind")
	}
	return b.result()
}

func (b *bounds) partial(p *workerv1.Partial, field string) {
	b.check(p == nil || len(p.GetSha256()) == sumSize, field)
}

func (b *bounds) profile(p *eventv1.Profile) {
	b.check(p != nil, "profile")
	b.atMost(len(p.GetArch()), maxName, "arch")
	b.atMost(len(p.GetOs()), maxName, "os")
	b.atMost(len(p.GetEngine()), maxName, "engine")
	b.atMost(len(p.GetAgent()), maxName, "agent")
	b.atMost(len(p.GetGpu().GetVendor()), maxName, "gpu.vendor")
	b.atMost(len(p.GetGpu().GetArchitecture()), maxName, "gpu.architecture")
	b.atMost(len(p.GetGpu().GetDescription()), maxName, "gpu.description")
}

func checkFromOrchestrator(m *workerv1.FromOrchestrator) error {
	var b bounds
	switch k := m.GetKind().(type) {
	case *workerv1.FromOrchestrator_Challenge:
		b.size(len(k.Challenge.GetNonce()), sumSize, "nonce")
		b.size(len(k.Challenge.GetServerKey()), keySize, "server_key")
	case *workerv1.FromOrchestrator_Welcome:
		b.atMost(len(k.Welcome.GetSession()), maxNonce, "session")
		b.atMost(len(k.Welcome.GetResume()), MaxTokens, "resume")
		b.atMost(len(k.Welcome.GetPool()), maxName, "pool")
		b.check(k.Welcome.GetLimits() != nil, "limits")
		b.partial(k.Welcome.GetPartialResult(), "partial_result")
	case *workerv1.FromOrchestrator_BenchmarkChallenge:
		b.atMost(len(k.BenchmarkChallenge.GetNonce()), maxNonce, "nonce")
		b.size(len(k.BenchmarkChallenge.GetModule()), sumSize, "module")
		b.atMost(len(k.BenchmarkChallenge.GetInput()), maxChallengeInput, "input")
	case *workerv1.FromOrchestrator_Admitted, *workerv1.FromOrchestrator_BlockRequest:
	case *workerv1.FromOrchestrator_Rejected:
		b.atMost(len(k.Rejected.GetDetail()), MaxDetail, "detail")
		b.optional(len(k.Rejected.GetReceipt()), signatureSize, "receipt")
	case *workerv1.FromOrchestrator_TaskAssign:
		b.atMost(len(k.TaskAssign.GetJob()), maxName, "job")
		b.size(len(k.TaskAssign.GetModule()), sumSize, "module")
		b.atMost(len(k.TaskAssign.GetModuleTicket()), maxName, "module_ticket")
		b.atMost(len(k.TaskAssign.GetModuleMirrorTicket()), maxName, "module_mirror_ticket")
		b.size(len(k.TaskAssign.GetInputSha256()), sumSize, "input_sha256")
		b.check(k.TaskAssign.GetInputOffset() <= k.TaskAssign.GetInputSize(), "input_offset")
		b.atMost(len(k.TaskAssign.GetInputTicket()), maxName, "input_ticket")
		if k.TaskAssign.GetInputTicket() != "" {
			b.check(k.TaskAssign.GetInputSize() <= blocks.MaxBytes && k.TaskAssign.GetInputOffset() == 0, "input_size")
		}
		b.atMost(len(k.TaskAssign.GetOutput().GetShape()), maxShape, "shape")
		b.atMost(len(k.TaskAssign.GetShared()), maxShared, "shared")
		for _, x := range k.TaskAssign.GetShared() {
			b.size(len(x.GetSha256()), sumSize, "shared")
			b.atMost(len(x.GetTicket()), maxName, "ticket")
			b.atMost(len(x.GetMirrorTicket()), maxName, "mirror_ticket")
		}
	case *workerv1.FromOrchestrator_TaskCancel:
		b.atMost(len(k.TaskCancel.GetTokens()), MaxTokens, "tokens")
		b.atMost(len(k.TaskCancel.GetReason()), MaxDetail, "reason")
	case *workerv1.FromOrchestrator_TaskSettled:
		b.atMost(len(k.TaskSettled.GetTokens()), MaxTokens, "tokens")
		b.atMost(len(k.TaskSettled.GetDetail()), MaxDetail, "detail")
		b.optional(len(k.TaskSettled.GetReceipt()), signatureSize, "receipt")
	case *workerv1.FromOrchestrator_Drain:
		b.atMost(len(k.Drain.GetReason()), MaxDetail, "reason")
	case *workerv1.FromOrchestrator_Receipts:
		n := len(k.Receipts.GetBody())
		b.check(n > 0 && n <= MaxReceipts, "body")
		b.size(len(k.Receipts.GetSignature()), signatureSize, "signature")
	case *workerv1.FromOrchestrator_ReceiptAnswer:
		b.atMost(len(k.ReceiptAnswer.GetUnrecorded()), MaxRequestedReceipts, "unrecorded")
	case *workerv1.FromOrchestrator_Error:
		b.atMost(len(k.Error.GetDetail()), MaxDetail, "detail")
	default:
		b.check(false, "kind")
	}
	return b.result()
}
