//go:build unix

package cli

import (
	"archive/tar"
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"github.com/shardy-network/orchestrator/cmd/shardy/cli/internal/core"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
	op "github.com/shardy-network/orchestrator/proto/shardy/operator/v1/operatorv1connect"
)

// A follower is a "pipeline output --follow" that runs in the background. Its stdout and stderr are the files
// "data" and "messages".
type follower struct {
	*script
	exit chan int
}

// follow starts a follower. It writes to the named output, unless that is empty.
func follow(t *testing.T, p *operatortest.ScriptedPipeline, output string, flags ...string) follower {
	f := follower{script: &script{t: t, dir: t.TempDir()}, exit: make(chan int, 1)}
	create := func(name string) io.Writer {
		file, err := os.Create(f.path(name))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { file.Close() })
		return file
	}
	args := append([]string{"pipeline", "output", operatortest.ScriptedID, "--follow", "--timeout", "2m"}, flags...)
	if output != "" {
		args = append(args, "-o", f.path(output))
	}
	env := map[string]string{"SHARDY_ADDRESS": p.World.URL, "SHARDY_TOKEN": "alice", "XDG_CONFIG_HOME": f.path("config")}
	data, messages := create("data"), create("messages")
	go func() { f.exit <- run(t.Context(), args, nil, data, messages, func(k string) string { return env[k] }) }()
	return f
}

// files returns the contents of the files that match a pattern.
func (f follower) files(pattern string) string {
	var all []string
	names, _ := filepath.Glob(f.path(pattern))
	for _, name := range names {
		data, _ := os.ReadFile(name)
		all = append(all, string(data))
	}
	return strings.Join(all, " ")
}

func (f follower) await(pattern, text string) {
	eventually(f.t, pattern+" has "+text, func() bool { return strings.Contains(f.files(pattern), text) })
}

func (f follower) wantEnd(code int, pattern, content string, messages ...string) {
	f.t.Helper()
	if got := <-f.exit; got != code || f.files(pattern) != content {
		f.t.Errorf("exit %d with %q, want %d with %q: %s", got, f.files(pattern), code, content, f.read("messages"))
	}
	for _, text := range messages {
		if !strings.Contains(f.read("messages"), text) {
			f.t.Errorf("the messages lack %q: %s", text, f.read("messages"))
		}
	}
}

func TestCorrectionsRewriteAFileAndFailStdout(t *testing.T) {
	t.Parallel()
	p := operatortest.StartScripted(t, scriptConfig(), 1, 4)
	p.Record(p.Settled(0, 0, "x", "b", "y", "z"))
	file, stdout := follow(t, p, "out"), follow(t, p, "")
	file.await(".shardy-*", "xbyz")
	stdout.await("data", "xbyz")
	p.Record(p.Corrected(0, 0, "a"))
	p.Record(p.Corrected(0, 2, "", "d"))
	p.Record(&eventv1.SampleClosed{Report: &eventv1.SampleReport{Chunks: 3, Sampled: 3}}, &eventv1.PipelineCompleted{})
	file.wantEnd(0, "out", "abd", "checked 3 of 3 chunks")
	stdout.wantEnd(core.ExitFailed, "data", "xbyz", "chunks 0, 2-3 (3 in all)", "pipeline output "+operatortest.ScriptedID)
}

func TestWrongHeaderIsCorrectedInAFile(t *testing.T) {
	t.Parallel()
	p := operatortest.StartScripted(t, scriptConfig(), 1, 2)
	p.Record(p.Settled(0, 0, "h\n1\n", "x\n2\n"))
	f := follow(t, p, "out", "--header-once")
	f.await("messages", "unless the output is corrected")
	p.Record(p.Corrected(0, 1, "h\n2\n"), &eventv1.PipelineCompleted{})
	f.wantEnd(0, "out", "h\n1\n2\n")
}

// archiveOf returns a tar archive with one file, "f".
func archiveOf(content string) string {
	var b strings.Builder
	w := tar.NewWriter(&b)
	w.WriteHeader(&tar.Header{Name: "f", Size: int64(len(content))})
	io.WriteString(w, content)
	w.Close()
	return b.String()
}

func TestMalformedArchiveFailsUnlessItIsCorrected(t *testing.T) {
	t.Parallel()
	for code, content := range []string{core.ExitOK: "a b", core.ExitFailed: "b"} {
		p := operatortest.StartScripted(t, scriptConfig(), 1, 2)
		p.Record(p.Settled(0, 0, "rubbish", archiveOf("b")))
		f := follow(t, p, "out", "--output-files")
		f.await("out/1/f", "b")
		if code == core.ExitOK {
			p.Record(p.Corrected(0, 0, archiveOf("a")))
		}
		p.Record(&eventv1.PipelineCompleted{})
		f.wantEnd(code, "out/*/f", content)
	}
}

func TestDirectoryLosesTheOutputsOfADiscardedStage(t *testing.T) {
	t.Parallel()
	p := operatortest.StartScripted(t, scriptConfig(), 2, 2)
	p.Record(p.Settled(0, 0, "a", "b"))
	p.NextStage(1, 2)
	p.Record(p.Settled(1, 0, archiveOf("old"), archiveOf("old")))
	f := follow(t, p, "out", "--output-files")
	f.await("out/1/f", "old")
	p.Record(&eventv1.PipelineRewound{Chunks: 2, Stages: 2}, p.Corrected(0, 0, ""))
	p.NextStage(1, 1)
	p.Record(p.Settled(1, 0, archiveOf("new")), &eventv1.PipelineCompleted{})
	f.wantEnd(0, "out/*/f", "new")
	f.await("out/1/f", "new")
}

func TestInferStartsItsFileAgainAfterACorrection(t *testing.T) {
	t.Parallel()
	s := newParallelScript(t)
	s.write("line.onnx", linearNetwork.Bytes())
	s.write("in.csv", []byte("1,2\n"))
	p := operatortest.StartScripted(t, scriptConfig(), 1, 1)
	const one, two = "\x00\x00\x80\x3f", "\x00\x00\x00\x40" // as float32
	p.Record(p.Settled(0, 0, one+one))
	// The command receives the output of p, which is corrected once it has been sent.
	var corrected atomic.Bool
	download := connect.NewServerStreamHandlerSimple(op.PipelineServiceDownloadOutputProcedure,
		func(ctx context.Context, _ *operatorv1.DownloadOutputRequest, out *connect.ServerStream[operatorv1.DownloadOutputResponse]) error {
			stream, err := core.DialAt("root", p.World.URL).DownloadOutput(ctx, &operatorv1.DownloadOutputRequest{Id: operatortest.ScriptedID, Follow: true})
			if err != nil {
				return err
			}
			defer stream.Close()
			for stream.Receive() && out.Send(stream.Msg()) == nil {
				if len(stream.Msg().Data) > 0 && !corrected.Swap(true) {
					p.Record(p.Corrected(0, 0, one+two), &eventv1.PipelineCompleted{})
				}
			}
			return stream.Err()
		})
	address, _ := s.proxyThatAnswers("DownloadOutput", download.ServeHTTP)
	s.expect(t, 0, `"statement":"checked`, "infer", s.path("line.onnx"), "--input", s.path("in.csv"), "-o", s.path("out.csv"), "--json", "--address", address)
	if got := s.read("out.csv"); got != "sample,y_0,y_1\n1,1,2\n" {
		t.Errorf("the output is %q", got)
	}
}

func TestRunWarnsIfItsBoundIsLost(t *testing.T) {
	t.Parallel()
	s := newParallelScript(t)
	address, _ := s.proxyThatAnswers("GetPipeline", respond(http.StatusOK, "application/proto", ""))
	s.runPiped(strings.NewReader("a\n"), io.Discard, "--max-wrong-per-million", "1000", "--detach", "--json", "--address", address)
	if !strings.Contains(s.err, `{"warning":"this run has no bound`) {
		t.Errorf("the messages are %q", s.err)
	}
}
