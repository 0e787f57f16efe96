package client_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client"
	"github.com/shardy-network/orchestrator/gateway/operator"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

func TestDependenciesAreFew(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{.Path}}{{end}}", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	allowed := []string{
		"connectrpc.com/connect", "github.com/planetscale/vtprotobuf", "github.com/shardy-network/orchestrator", "golang.org/x/sync",
		"google.golang.org/genproto/googleapis/rpc", "google.golang.org/protobuf", "github.com/klauspost/compress",
	}
	for module := range strings.FieldsSeq(string(out)) {
		if !slices.Contains(allowed, module) {
			t.Errorf("the client depends on %s", module)
		}
	}
}

// A link counts the bytes that a client sends. It can make the orchestrator look like the previous release.
type link struct {
	sent    atomic.Int64
	earlier bool
}

func (l *link) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	l.sent.Add(int64(len(body)))
	reply := func(status int) (*http.Response, error) {
		return &http.Response{StatusCode: status, Header: http.Header{"Content-Type": {"application/proto"}}, Body: http.NoBody, Request: r}, nil
	}
	switch method := path.Base(r.URL.Path); {
	case !l.earlier:
	case method == "GetStatus":
		return reply(http.StatusOK)
	case method == "FindBlobs" || method == "AddChunks":
		return reply(http.StatusNotFound)
	case method == "AdmitModule":
		req := new(operatorv1.AdmitModuleRequest)
		if err := proto.Unmarshal(body, req); err != nil {
			return nil, err
		}
		req.Program, req.Sha256 = nil, nil
		if body, err = proto.Marshal(req); err != nil {
			return nil, err
		}
	}
	r = r.Clone(r.Context())
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return http.DefaultTransport.RoundTrip(r)
}

// start returns a client of an orchestrator whose workers echo their input, and the spec of a pipeline for it.
func start(t testing.TB, l *link) (*client.Client, *eventv1.PipelineSpec, *operatortest.World) {
	w := operatortest.Start(t, operator.Config{})
	c, err := client.New(client.Config{Addresses: []string{w.URL + "/"}, Transport: l})
	if err != nil {
		t.Fatal(err)
	}
	return c, client.Spec(&eventv1.ModuleAdmitted{Name: w.Module(t)}), w
}

func noise(chunks, size int) [][]byte {
	data := make([]byte, chunks*size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return slices.Collect(slices.Chunk(data, size))
}

// labelled yields the inputs with origins, and fails the test if one is read twice.
func labelled(t *testing.T, inputs [][]byte, label string) iter.Seq[client.Chunk] {
	return func(yield func(client.Chunk) bool) {
		for i, in := range inputs {
			var read atomic.Bool
			if !yield(client.Chunk{Size: len(in), Origin: fmt.Sprint(label, i), Read: func() ([]byte, error) {
				if read.Swap(true) {
					t.Errorf("chunk %d was read twice", i)
				}
				return in, nil
			}}) {
				return
			}
		}
	}
}

func mustEcho(t *testing.T, c *client.Client, spec *eventv1.PipelineSpec, inputs [][]byte, label string) (id string) {
	t.Helper()
	var out bytes.Buffer
	id, err := c.Run(t.Context(), spec, labelled(t, inputs, label), &out)
	if want := slices.Concat(inputs...); err != nil || !bytes.Equal(out.Bytes(), want) {
		t.Fatalf("got %d of %d bytes: %v", out.Len(), len(want), err)
	}
	return id
}

func TestSecondRunSendsOnlyTheChangedChunk(t *testing.T) {
	soaktest.SkipShort(t)
	for _, test := range []struct {
		chunks, size int
		earlier      bool
	}{{60, 100 << 10, false}, {200, 8 << 10, false}, {60, 100 << 10, true}} {
		l := &link{earlier: test.earlier}
		c, spec, _ := start(t, l)
		inputs := noise(test.chunks, test.size)
		mustEcho(t, c, spec, inputs, "line ")
		inputs[test.chunks/2][0]++
		l.sent.Store(0)
		mustEcho(t, c, spec, inputs, "line ")
		if sent := int(l.sent.Load()); sent < test.size || sent > test.size+test.chunks*150 {
			t.Errorf("%+v: the second run sent %d bytes", test, sent)
		}
	}
}

func TestRepeatedRequestMatchesByContent(t *testing.T) {
	soaktest.SkipShort(t)
	for _, chunks := range []int{3, 50} { // one part, and several
		for _, earlier := range []bool{false, true} {
			l := &link{earlier: earlier}
			c, spec, _ := start(t, l)
			spec.RequestId = "monday"
			inputs := noise(chunks, 100<<10)
			first := mustEcho(t, c, spec, inputs, "a.txt ")
			l.earlier = false
			if again := mustEcho(t, c, spec, inputs, "\x1b\xff"+strings.Repeat("é", 300)); again != first {
				t.Errorf("%d chunks, earlier %t: got pipeline %s, want %s", chunks, earlier, again, first)
			}
			changed := slices.Clone(inputs)
			changed[chunks-1] = inputs[0]
			for _, other := range [][][]byte{changed, inputs[:chunks-1], append(slices.Clone(inputs), inputs[0])} {
				var out bytes.Buffer
				if _, err := c.Run(t.Context(), spec, client.Chunks(other), &out); connect.CodeOf(err) != connect.CodeAlreadyExists || out.Len() > 0 {
					t.Errorf("%d chunks after %d, earlier %t: %v with %d bytes of output", len(other), chunks, earlier, err, out.Len())
				}
			}
		}
	}
}

func TestRunReportsAFailedPipeline(t *testing.T) {
	c, spec, w := start(t, new(link))
	w.Do(operatortest.Trap)
	id, err := c.Run(t.Context(), spec, client.Chunks(noise(50, 100<<10)), io.Discard)
	if e, ok := errors.AsType[*client.EndedError](err); !ok || e.ID != id || e.Pipeline.State != operatorv1.PipelineState_PIPELINE_STATE_FAILED {
		t.Errorf("pipeline %s: %v", id, err)
	}
}

func TestRunCancelsThePipelineOfABrokenInput(t *testing.T) {
	c, spec, _ := start(t, new(link))
	broken := errors.New("the disk broke")
	chunks := append(slices.Collect(client.Chunks(noise(50, 100<<10))), client.Chunk{Read: func() ([]byte, error) { return nil, broken }})
	id, err := c.Run(t.Context(), spec, slices.Values(chunks), io.Discard)
	if !errors.Is(err, broken) {
		t.Fatal(err)
	}
	if res, err := c.GetPipeline(t.Context(), &operatorv1.GetPipelineRequest{Id: id}); res.GetPipeline().GetState() != operatorv1.PipelineState_PIPELINE_STATE_CANCELLED {
		t.Errorf("got %v, %v", res, err)
	}
	if _, err := c.Run(t.Context(), spec, client.Chunks([]string{}), io.Discard); err == nil {
		t.Error("an input without chunks was accepted")
	}
}

func TestLargeProgramIsSentOnce(t *testing.T) {
	program, err := os.ReadFile(programFile)
	if err != nil {
		t.Fatal(err)
	}
	const padding = 1 << 20 // a custom section with an empty name
	program = append(binary.AppendUvarint(append(program, 0), padding), make([]byte, padding)...)
	l := new(link)
	c, _, _ := start(t, l)
	for i, step := range []struct {
		settings *operatorv1.Program
		earlier  bool
		sends    bool
		want     connect.Code
	}{
		{sends: true},
		{},
		{settings: &operatorv1.Program{Args: []string{"a"}}},
		{earlier: true, sends: true},
		{settings: &operatorv1.Program{Args: []string{"a"}}, earlier: true, sends: true, want: connect.CodeUnimplemented},
	} {
		l.sent.Store(0)
		l.earlier = step.earlier
		_, err := c.Admit(t.Context(), &operatorv1.AdmitModuleRequest{Module: program, Program: step.settings})
		if (err != nil || step.want != 0) && connect.CodeOf(err) != step.want || l.sent.Load() > padding != step.sends {
			t.Errorf("step %d: %v after %d bytes", i, err, l.sent.Load())
		}
	}
}

func TestNewRefusesInvalidAddresses(t *testing.T) {
	for _, addresses := range [][]string{nil, {"anna:7420"}, {"http://anna", "ftp://user:secret@bert"}} {
		if _, err := client.New(client.Config{Addresses: addresses}); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", addresses, err)
		}
	}
}

// BenchmarkSecondUpload measures an upload of 100 MiB that the orchestrator already has.
func BenchmarkSecondUpload(b *testing.B) {
	c, _, _ := start(b, new(link))
	chunks := client.Chunks(noise(400, 256<<10))
	upload := func() {
		if _, err := c.Upload(b.Context(), chunks, nil); err != nil {
			b.Fatal(err)
		}
	}
	upload()
	b.SetBytes(100 << 20)
	for b.Loop() {
		upload()
	}
}

// A responseCounter passes requests to one server whatever their address, and counts the bytes of the responses.
type responseCounter struct {
	host     string
	received int
}

func (c *responseCounter) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Host = c.host
	r.Host = c.host
	res, err := http.DefaultTransport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	c.received += len(body)
	res.Body = io.NopCloser(bytes.NewReader(body))
	return res, err
}

func TestDownloadIsCompressedOnlyBetweenMachines(t *testing.T) {
	c, spec, w := start(t, new(link))
	text := bytes.Repeat([]byte("a line\n"), 10_000)
	id := mustEcho(t, c, spec, [][]byte{text}, "text")
	for address, compressed := range map[string]bool{w.URL: false, "http://orchestrator.invalid": true} {
		counter := &responseCounter{host: strings.TrimPrefix(w.URL, "http://")}
		reader, err := client.New(client.Config{Addresses: []string{address}, Transport: counter})
		if err != nil {
			t.Fatal(err)
		}
		if size, err := reader.WriteOutput(t.Context(), id, io.Discard, client.OutputOptions{}); err != nil || size != uint64(len(text)) {
			t.Fatalf("%s: got %d bytes: %v", address, size, err)
		}
		if counter.received < len(text) != compressed {
			t.Errorf("%s: received %d bytes for an output of %d", address, counter.received, len(text))
		}
	}
}
