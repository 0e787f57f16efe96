package browser

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/evanw/esbuild/pkg/api"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/actors/verification/proof"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/browser/browsertest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	workerv1 "github.com/shardy-network/orchestrator/proto/shardy/worker/v1"
)

// readAll exposes the page's decoder and result encoder to the tests. For each message it returns
// the decoded fields or the error.
const readAll = `
import { decode, outgoing } from "./protocol";
import { checksum, hex, resultText } from "./signed";
import { Malformed } from "./wire";
const bytes = (text) => new Uint8Array((text.match(/../g) ?? []).map((x) => parseInt(x, 16)));
const shown = (k, v) => typeof v === "bigint" ? String(v) : v instanceof Uint8Array ? hex(v) : v;
globalThis.readAll = (all) => JSON.stringify(all.map((text) => {
  try {
    return decode(bytes(text));
  } catch (e) {
    return { refused: e instanceof Malformed ? "malformed" : String(e) };
  }
}), shown);
globalThis.signed = async (text, status, fuel, output) => {
  const task = decode(bytes(text)), result = { status, fuel: BigInt(fuel), output: bytes("") }, sum = bytes(output);
  return JSON.stringify([
    await resultText(task, result, sum), await checksum(result, sum), outgoing.result(task, result, sum, new Uint8Array(64)),
  ], shown);
};
`

// decodedMessage is a message as the page decoded it.
type decodedMessage struct {
	Refused, Kind, Token, Job, Module, InputSum, Fuel string
	Slot, InputSize, Dtype, MaxOutput, Timeout        uint64
	Shape                                             []string
	Shared                                            []struct {
		SHA256, Ticket string
		Size           uint64
	}
}

// openScript opens an empty page and loads a script that may import the sources.
func openScript(t *testing.T, source string) *browsertest.Tab {
	t.Helper()
	script := bundle(t, api.BuildOptions{Stdin: &api.StdinOptions{Contents: source, ResolveDir: "src", Loader: api.LoaderTS}, Format: api.FormatIIFE})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
	}))
	t.Cleanup(server.Close)
	tab := browsertest.Open(t, browsertest.Start(t), server.URL, pageTimeout)
	browsertest.Say[any](tab, string(script)+";null")
	return tab
}

func randomBytes(d *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(d.Uint32())
	}
	return b
}

func randomTask(d *rand.Rand) *workerv1.TaskAssign {
	m := &workerv1.TaskAssign{
		Token: d.Uint64(), Job: fmt.Sprintf("jób-%d", d.Uint32()), Slot: d.Uint32(), Attempt: 1 + d.Uint32N(5), Module: randomBytes(d, 32), InputSha256: randomBytes(d, 32),
		InputSize: d.Uint64N(1 << 40), FuelLimit: d.Uint64(), ExecutionTimeoutMs: d.Uint32(),
		Output: &eventv1.OutputSpec{Dtype: eventv1.ElementType(d.Uint32N(11)), MaxBytes: 1 + d.Uint64N(1<<30), AllowNonFinite: true},
	}
	for range d.IntN(4) {
		m.Output.Shape = append(m.Output.Shape, d.Uint64N(1<<50))
		m.Shared = append(m.Shared, &workerv1.SharedData{Sha256: randomBytes(d, 32), Size: d.Uint64N(1 << 30), Ticket: "t"})
	}
	return m
}

func encoded(t *testing.T, m *workerv1.TaskAssign) []byte {
	t.Helper()
	b, err := proto.Marshal(&workerv1.FromOrchestrator{Kind: &workerv1.FromOrchestrator_TaskAssign{TaskAssign: m}})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// expectedFields returns the values that the page should decode from m.
func expectedFields(m *workerv1.TaskAssign) (u decodedMessage) {
	u = decodedMessage{
		Kind: "assign", Token: fmt.Sprint(m.GetToken()), Job: m.GetJob(), Slot: uint64(m.GetSlot()), Module: hex.EncodeToString(m.GetModule()),
		InputSum: hex.EncodeToString(m.GetInputSha256()), InputSize: m.GetInputSize(), Fuel: fmt.Sprint(m.GetFuelLimit()),
		Dtype: uint64(uint32(m.GetOutput().GetDtype())), MaxOutput: m.GetOutput().GetMaxBytes(), Timeout: uint64(m.GetExecutionTimeoutMs()),
	}
	for _, n := range m.GetOutput().GetShape() {
		u.Shape = append(u.Shape, fmt.Sprint(n))
	}
	if u.MaxOutput == 0 {
		u.MaxOutput = 16 << 20
	}
	return u
}

func (u decodedMessage) equal(o decodedMessage) bool {
	return u.Kind == o.Kind && u.Token == o.Token && u.Job == o.Job && u.Module == o.Module && u.InputSum == o.InputSum && u.Fuel == o.Fuel &&
		u.Slot == o.Slot && u.InputSize == o.InputSize && u.Dtype == o.Dtype && u.MaxOutput == o.MaxOutput && u.Timeout == o.Timeout && slices.Equal(u.Shape, o.Shape)
}

// The test gives the page's decoder intact and corrupted messages. It must decode every intact one,
// agree with the protobuf library on tasks that both accept, and throw only Malformed.
func TestDecoderAgreesWithProtobuf(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, readAll)
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	d := rand.New(rand.NewPCG(seed, 0))
	var texts []string
	var wants []*workerv1.TaskAssign // nil if the library rejects the message or it is not a task
	decoded := 0
	for i := range 4000 {
		b := encoded(t, randomTask(d))
		for range i % 4 { // a quarter of the messages stay intact
			switch at := d.IntN(len(b)); d.IntN(3) {
			case 0:
				b[at] ^= 1 << d.IntN(8)
			case 1:
				b = slices.Delete(b, at, min(len(b), at+1+d.IntN(4)))
			case 2:
				b = slices.Insert(b, at, randomBytes(d, 1+d.IntN(3))...)
			}
		}
		m := new(workerv1.FromOrchestrator)
		if proto.Unmarshal(b, m) != nil {
			m = nil
		}
		texts, wants = append(texts, hex.EncodeToString(b)), append(wants, m.GetTaskAssign())
	}
	given, err := json.Marshal(texts)
	if err != nil {
		t.Fatal(err)
	}
	var got []decodedMessage
	if err := json.Unmarshal([]byte(browsertest.Say[string](tab, "readAll("+string(given)+")")), &got); err != nil {
		t.Fatal(err)
	}
	for i, u := range got {
		switch want := wants[i]; {
		case u.Refused == "malformed" && i%4 != 0:
		case u.Refused != "":
			t.Fatalf("%s: refused with %s", texts[i], u.Refused)
		case want == nil || u.Kind != "assign":
		case !u.equal(expectedFields(want)):
			t.Fatalf("%s:\ngot  %+v\nwant %+v", texts[i], u, expectedFields(want))
		default:
			decoded++
		}
	}
	if decoded < 1000 {
		t.Errorf("only %d messages were decoded", decoded)
	}
}

// The page's signed bytes, checksum and result message match those that the orchestrator expects.
func TestSignedResult(t *testing.T) {
	soaktest.SkipShort(t)
	t.Parallel()
	tab := openScript(t, readAll)
	d := rand.New(rand.NewPCG(1, 0))
	for range 20 {
		m, output, fuel := randomTask(d), [32]byte(randomBytes(d, 32)), d.Uint64()
		var shared [][32]byte
		for _, s := range m.Shared {
			shared = append(shared, [32]byte(s.Sha256))
		}
		statement := proof.Statement{
			Job: m.Job, Slot: m.Slot, Token: m.Token, Module: [32]byte(m.Module), Input: proof.Bound([32]byte(m.InputSha256), shared...),
			Status: eventv1.ResultStatus_RESULT_STATUS_OK, Fuel: fuel, Output: output,
		}
		var got []string
		text := browsertest.Say[string](tab, fmt.Sprintf("signed(%q, 1, %q, %q)", hex.EncodeToString(encoded(t, m)), fmt.Sprint(fuel), hex.EncodeToString(output[:])))
		if err := json.Unmarshal([]byte(text), &got); err != nil {
			t.Fatal(err)
		}
		if want := hex.EncodeToString(statement.Bytes()); got[0] != want {
			t.Fatalf("signed text\n%s, want\n%s", got[0], want)
		}
		if sum := proof.Checksum(statement.Status, fuel, output); got[1] != hex.EncodeToString(sum[:]) {
			t.Fatalf("checksum %s, want %x", got[1], sum)
		}
		message, err := hex.DecodeString(got[2])
		if err != nil {
			t.Fatal(err)
		}
		r := new(workerv1.FromWorker)
		if err := proto.Unmarshal(message, r); err != nil {
			t.Fatal(err)
		}
		want := &workerv1.TaskResult{
			Token: m.Token, Status: statement.Status, Fuel: fuel, OutputSha256: output[:], Dtype: m.Output.Dtype, Shape: m.Output.Shape, Attestation: make([]byte, 64),
		}
		if !proto.Equal(r.GetTaskResult(), want) {
			t.Fatalf("sent %v, want %v", r.GetTaskResult(), want)
		}
	}
}
