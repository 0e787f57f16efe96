package gateway_test

import (
	"bufio"
	"crypto/ed25519"
	"crypto/sha256"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/gateway"
	"github.com/shardy-network/orchestrator/gateway/wire"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// A receipt is signed exactly five seconds after its first result was recorded.
func TestReceiptsComeAfterFiveSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		blobs := &fakeBlobs{}
		input, _ := blobs.Put(t.Context(), []byte("input"))
		m := &instantHost{
			spec: &eventv1.JobSpec{Module: make([]byte, 32), Input: input, FuelLimit: 1000}, policy: &eventv1.JobPolicy{},
			want: 3, done: make(chan struct{}), gate: make(chan struct{}),
		}
		_, key, _ := ed25519.GenerateKey(nil)
		gw, err := gateway.New(gateway.Config{Key: key, GroupKey: make([]byte, 16)}, gateway.Deps{
			Orchestrator: m, Blobs: blobs, Challenges: &fakeChallenges{}, Admission: func() *eventv1.AdmissionPolicy { return nil }, Log: discardLogger(),
		})
		if err != nil {
			t.Fatal(err)
		}
		m.gw = gw
		listener := &pipeListener{conns: make(chan net.Conn), done: make(chan struct{})}
		server := &http.Server{Handler: gw}
		served := make(chan struct{})
		go func() {
			_ = server.Serve(listener)
			close(served)
		}()
		_, worker, _ := ed25519.GenerateKey(nil)
		c := listener.dial()
		if err := bareHandshake(c, worker); err != nil {
			t.Fatal(err)
		}
		close(m.gate)
		r := bufio.NewReader(c)
		computeBare(t, c, r)
		first := time.Now()
		time.Sleep(2 * time.Second)
		computeBare(t, c, r)
		computeBare(t, c, r)
		for {
			message, err := readBareMessage(r)
			if err != nil {
				t.Fatal(err)
			}
			if message.GetReceipts() == nil {
				continue
			}
			body, err := proof.VerifyRecorded(key.Public().(ed25519.PublicKey), worker.Public().(ed25519.PublicKey), message.GetReceipts())
			if took := time.Since(first); err != nil || len(body.GetResults()) != 3 || took != 5*time.Second || body.AtUs != time.Now().UnixMicro() {
				t.Fatalf("after %s: %v, %v", took, body, err)
			}
			break
		}
		_ = c.Close()
		_ = gw.Close()
		_ = server.Close()
		<-served
	})
}

// computeBare reads the next task and returns its input as the result.
func computeBare(t *testing.T, c net.Conn, r *bufio.Reader) {
	t.Helper()
	for {
		message, err := readBareMessage(r)
		if err != nil {
			t.Fatal(err)
		}
		assign := message.GetTaskAssign()
		if assign == nil {
			continue
		}
		payload, err := readBareFrame(r)
		if err != nil {
			t.Fatal(err)
		}
		sum := sha256.Sum256(payload)
		b, err := wire.AppendFromWorker(nil, &workerv1.FromWorker{Kind: &workerv1.FromWorker_TaskResult{TaskResult: &workerv1.TaskResult{
			Token: assign.GetToken(), Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: 1, OutputSha256: sum[:], OutputSize: uint64(len(payload)),
		}}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write(append(maskedFrame(b), maskedFrame(payload)...)); err != nil {
			t.Fatal(err)
		}
		return
	}
}
