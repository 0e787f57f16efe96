package cli

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/actors"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnx"
	"github.com/shardy-network/orchestrator/actors/workload/inference/onnxtest"
	"github.com/shardy-network/orchestrator/events/soaktest"
	"github.com/shardy-network/orchestrator/gateway/client/inference/infertest"
	"github.com/shardy-network/orchestrator/gateway/client/provenance"
	"github.com/shardy-network/orchestrator/gateway/operator/operatortest"
)

const allConfirmed = "0 wrong: this machine has confirmed them all"

// A recording is a directory in which runs write the provenance file p.json.
type recording struct{ *script }

func newRecording(t *testing.T) recording { return startRecording(newScript(t)) }

func startRecording(s *script) recording {
	soaktest.SkipShort(s.t)
	s.step([]string{"workers", "compute"})
	s.write("in.txt", []byte("one\ntwo\nsix\n"))
	s.write("parts/a", []byte("a\n"))
	s.write("parts/deep/b", []byte("b\n"))
	s.write("parts/empty", nil)
	return recording{s}
}

func (r recording) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// record runs a command, and checks that its provenance is confirmed.
func (r recording) record(command string) {
	r.t.Helper()
	verb, rest, _ := strings.Cut(command, " ")
	r.check(verb+" --provenance p.json --timeout 15m "+rest, 0, "shardy verify p.json")
	r.verify(0, allConfirmed)
}

func (r recording) verify(code int, want string, flags ...string) {
	r.t.Helper()
	r.expect(r.t, code, want, append([]string{"verify", "p.json", "--address", r.env["GONE"]}, flags...)...)
}

// tampered checks a copy of the directory after a change.
func (r recording) tampered(code int, want string, change func(*provenance.Statement), flags ...string) {
	r.t.Helper()
	original := r.dir
	r.dir = r.t.TempDir()
	defer func() { r.dir = original }()
	r.must(os.CopyFS(r.dir, os.DirFS(original)))
	s, err := provenance.Parse([]byte(r.read("p.json")))
	r.must(err)
	change(s)
	data, err := s.Encode()
	r.must(err)
	r.write("p.json", data)
	r.expect(r.t, code, want, append([]string{"verify", r.path("p.json")}, flags...)...)
}

// edit returns a change that writes a file, and leaves its digest as it is.
func (r recording) edit(name, content string) func(*provenance.Statement) {
	return func(*provenance.Statement) { r.write(name, []byte(content)) }
}

// forge returns a change that replaces a file and its digest and, if any are given, the outputs of all chunks.
func (r recording) forge(name, content string, outputs ...string) func(*provenance.Statement) {
	return func(s *provenance.Statement) {
		r.write(name, []byte(content))
		for _, files := range [][]provenance.File{s.Inputs, s.Subject} {
			if i := slices.IndexFunc(files, func(f provenance.File) bool { return f.Name == name }); i >= 0 {
				files[i].Digest.SHA256 = sha256.Sum256([]byte(content))
			}
		}
		if outputs == nil {
			return
		}
		r.write("p.json.outputs", []byte(strings.Join(outputs, "")))
		s.Outputs = nil
		for _, output := range outputs {
			s.Outputs = append(s.Outputs, provenance.Output{SHA256: sha256.Sum256([]byte(output)), Size: uint64(len(output))})
		}
	}
}

func TestVerifyFindsTampering(t *testing.T) {
	r := newRecording(t)
	r.record("run program.wasm --input in.txt --split lines=1 --max-failures 1 -o out.txt")
	r.tampered(0, allConfirmed, func(*provenance.Statement) {})
	r.verify(0, "computed 2 of 3 chunks at random, 0 wrong: fewer than 66.7% are wrong", "--sample", "2")
	r.verify(0, `"outputs":["out.txt"],"chunks":3,"checked":3,"omitted":0,"max_wrong_per_million":0`, "--json")
	r.verify(2, "positive", "--sample", "0")
	r.verify(4, "raise --memory", "--memory", "100")

	r.tampered(1, "in.txt differs", r.edit("in.txt", "one\nten\nsix\n"))
	r.tampered(1, "program.wasm differs", r.edit("program.wasm", r.read("listen.wasm")))
	r.tampered(1, "the output of chunk 1 in out.txt differs", r.edit("out.txt", "ONE\nTEN\nSIX\n"))
	r.tampered(1, `"reason":"DIFFERENCE"`, r.edit("out.txt", "ONE\nTWO\nSIX\nTEN\n"), "--json")
	r.tampered(3, "in.txt is missing", func(*provenance.Statement) { r.must(os.Remove(r.path("in.txt"))) })

	wrong := r.forge("out.txt", "ONE\nTEN\nSIX\n", "ONE\n", "TEN\n", "SIX\n")
	r.tampered(1, "chunk 1 (in.txt line 2) has another output", wrong)
	r.tampered(1, "the input of chunk 1", r.forge("in.txt", "one\nten\nsix\n"))
	r.tampered(1, "the program or the settings", r.forge("program.wasm", r.read("listen.wasm")))
	r.tampered(1, "out.txt does not follow", r.forge("out.txt", "ONE\nTWO\nSIX\nTEN\n"))
	r.tampered(1, "the number of outputs is 2", func(s *provenance.Statement) {
		r.forge("out.txt", "ONE\nTWO\n", "ONE\n", "TWO\n")(s)
		s.Chunks = s.Chunks[:2]
	})
	omit := func(s *provenance.Statement) {
		r.forge("out.txt", "ONE\nSIX\n")(s)
		s.Outputs[1] = provenance.Output{Failure: "out of fuel"}
	}
	r.tampered(1, "chunk 1 (in.txt line 2) was omitted as failed", omit)
	r.tampered(1, "more than the command's --max-failures 0", func(s *provenance.Statement) {
		omit(s)
		s.Command[slices.Index(s.Command, "--max-failures")+1] = "0"
	})
	r.tampered(4, "limited each output to 3 bytes", func(s *provenance.Statement) {
		omit(s)
		if s.OutputLimit == 0 || s.Versions.Revision == "" {
			t.Error("the output limit or the revision was not recorded")
		}
		s.OutputLimit = 3
	})
	r.tampered(4, `revision "other"`, func(s *provenance.Statement) {
		s.Chunks[0][0]++
		s.Versions.Revision = "other"
	})
	r.tampered(4, "rewriter 1)", func(s *provenance.Statement) {
		s.Chunks[0][0]++
		s.Versions.Rewriter = 1
	})
	decoy := func(s *provenance.Statement) {
		s.Directory = ".c"
		for _, name := range []string{"program.wasm", "in.txt", "out.txt"} {
			r.write(".c/"+name, []byte(r.read(name)))
		}
	}
	r.tampered(0, "outputs: .c/out.txt", decoy)
	r.tampered(0, `"inputs":[".c/in.txt",".c/program.wasm"],"outputs":[".c/out.txt"]`, decoy, "--json")
	r.tampered(3, `in the recorded directory "parts"`, func(s *provenance.Statement) { s.Directory = "parts" })

	t.Log("recorded versions and limits excuse nothing")
	otherRelease := func(s *provenance.Statement) {
		s.Versions.Client = "v0.0.1"
		s.Stages[0].Module[0]++
		s.Stages[0].Fuel = 1
	}
	r.tampered(0, "equal all the same", otherRelease)
	for _, change := range []func(*provenance.Statement){wrong, omit} {
		r.tampered(4, "cannot reproduce the run: chunk 1", func(s *provenance.Statement) {
			otherRelease(s)
			change(s)
		})
	}

	t.Log("workers that agree on a wrong output")
	r.step([]string{"workers", "echo"})
	r.check("run program.wasm --input parts/a -o out.txt --provenance p.json", 0, "")
	r.verify(1, "has another output")
}

func TestVerifyConfinesTheCommand(t *testing.T) {
	r := newRecording(t)
	r.record("run echo.wasm --input in.txt -o out.txt")
	r.write("private.json", []byte(`{"confidential": 1}`))
	r.write("a.c", []byte("int main(void) {}"))
	r.write("large", bytes.Repeat([]byte("a"), 8<<20))
	command := func(line string, listed ...string) func(*provenance.Statement) {
		return func(s *provenance.Statement) {
			s.Command = strings.Fields(line)
			for _, name := range listed {
				s.Inputs = append(s.Inputs, provenance.NewFile(name, sha256.Sum256([]byte(r.read(name)))))
			}
		}
	}
	r.tampered(1, "not among the recorded inputs", command("run echo.wasm --input private.json -o out"))
	r.tampered(1, "not among the recorded inputs", command("infer echo.wasm --input in.txt --classes private.json -o out"))
	r.tampered(4, "needs a compiled program", command("run a.c", "a.c"))
	r.tampered(4, "cannot check the command", command("wasm run echo.wasm"))
	r.tampered(4, "--input is repeated", command("run echo.wasm --input parts/a --input in.txt -o out.txt"))
	r.tampered(4, "has no input", command("infer echo.wasm"))
	r.tampered(0, "not checked: a.c", command("run echo.wasm --input in.txt -o out.txt", "a.c"))
	r.tampered(4, "confidential", command("run private.json", "private.json"), "--details")
	r.tampered(4, "--details shows the cause", command("run private.json", "private.json"))
	if strings.Contains(r.out+r.err, "confidential") {
		t.Errorf("a file was quoted: %s", r.err)
	}
	sweep := "run program.wasm -o out --param a=" + strings.Repeat("x", 1<<13)
	r.tampered(4, "exceed the size of a chunk", command(sweep+" -- "+strings.Repeat("{a}", 1<<13), "program.wasm"), "--details")
	r.tampered(4, "raise --memory", command(sweep+strings.Repeat(" --template t=large", 20), "program.wasm", "large"), "--memory", "100")

	r.must(os.Symlink("parts/deep", "l"))
	r.write("absolute.json", fmt.Appendf(nil, `{"input": %q, "split": "files", "stages": [{"program": "echo.wasm"}]}`, r.path("parts")))
	r.tampered(4, "only relative paths", command("run absolute.json -o dir", "absolute.json"))
	const echo = "run echo.wasm --input in.txt "
	for line, want := range map[string]string{
		echo: "needs an --output",
		echo + "-o out.txt --name --reduce=evil.wasm":       "--name is never recorded",
		echo + "-o out.txt --dry-run":                       "never recorded",
		echo + "-o out.txt --detach":                        "never recorded",
		echo + "-o out.txt --provenance new":                "never recorded",
		echo + "-o out.txt --data d=" + r.path("parts"):     "only relative paths",
		echo + `-o out.txt --reduce \\.\a.wasm`:             "only relative paths",
		echo + "-o l/../out.txt":                            "after a symbolic link",
		"run a.py -o out --package l/../x.py":               "after a symbolic link",
		"infer echo.wasm --input in.txt -o out --classes -": "standard input",
	} {
		r.tampered(4, want, command(line))
	}
	r.tampered(0, "inputs: echo.wasm, in.txt", command("run echo.wasm --input ./in.txt -o out.txt"))
	outside := "../" + filepath.Base(r.dir) + "/parts"
	r.tampered(1, "--details names it", command("run echo.wasm --split files -o dir --input "+outside), "--root", "..")

	honest := r.read("p.json")
	for _, edit := range [][2]string{
		{`"subject":`, `"subject":[],"subject":`},
		{`"subject":`, `"subject":[],"Subject":`},
		{`"sha256":`, `"\u017fha256":`},
	} {
		r.write("p.json", []byte(strings.Replace(honest, edit[0], edit[1], 1)))
		r.verify(4, "a duplicate key")
	}
	r.write("p.json", []byte(strings.Replace(honest, `"--output","out.txt"`, `"--output","new"`, 1)))
	r.verify(1, "does not follow")
	if _, err := os.Stat("new"); err == nil {
		t.Error("verify has written a file")
	}
	r.write("p.json", []byte("{}"))
	r.verify(4, "not a valid provenance file")
}

func TestVerifyRevealsNothingOutsideItsRoot(t *testing.T) {
	r := newRecording(t)
	r.record("run program.wasm --input in.txt -o out")
	for _, name := range []string{"in.txt", "parts", "missing", "parts/../in.txt", "missing/../in.txt"} {
		outside := "../" + filepath.Base(r.dir) + "/" + name
		file := provenance.NewFile(outside, provenance.Sum{1})
		command := func(line, content string) func(*provenance.Statement) {
			return func(s *provenance.Statement) {
				s.Command = strings.Fields(strings.ReplaceAll(line, "@", outside))
				data := []byte(strings.ReplaceAll(content, "@", outside))
				r.write("parts/f", data)
				s.Inputs = append(s.Inputs, provenance.NewFile("parts/f", sha256.Sum256(data)))
			}
		}
		const stage = `{"program": "../program.wasm"}`
		for _, change := range []func(*provenance.Statement){
			func(s *provenance.Statement) { s.Directory = outside },
			func(s *provenance.Statement) { s.Inputs[0] = file },
			func(s *provenance.Statement) { s.Subject[0] = file },
			command("run @ -o out", ""),
			command("run program.wasm --input parts -o @", ""),
			command("run program.wasm --data d=@ -o out", ""),
			command("infer program.wasm --input in.txt --model-config @ -o out", ""),
			command("run program.wasm --param a=@ --path a -o out -- {a}", ""),
			command("run program.wasm --params parts/f --path a -o out -- {a}", "a,b\n@,1\n"),
			command("run parts/f -o out", `{"input": "../@", "stages": [`+stage+`]}`),
			command("run parts/f -o out", `{"stages": [`+stage+`, {"program": "../@"}]}`),
			command("run parts/f -o out", `{"stages": [`+stage+`, {"program": "../program.wasm", "data": {"d": "../@"}}]}`),
		} {
			r.tampered(4, "leads out of the directory", change)
		}
	}
	r.record("run program.wasm -o t.csv --param a=" + r.path("in.txt") + " -- {a}")
	if strings.Contains(r.out, "note:") {
		t.Errorf("a note shows that a value names a file: %s", r.out)
	}
}

func TestProvenanceRefusesWhatCannotBeRepeated(t *testing.T) {
	r := newRecording(t)
	r.must(os.Symlink("parts/deep", "l"))
	r.must(os.Symlink("p.json", "alias"))
	r.must(os.Mkdir("t-files", 0o755))
	for flags, want := range map[string]string{
		"--input in.txt":                                          "an --output",
		"--input in.txt -o out --detach":                          "omit --detach",
		"--input in.txt -o p.json":                                "would overwrite",
		"--input in.txt -o p.json.outputs":                        "would overwrite",
		"-o out":                                                  "standard input",
		"-o out --input " + r.path("in.txt"):                      "only relative paths",
		"-o out --input in.txt --provenance in.txt":               "would overwrite",
		"-o dir --input parts --split files --provenance parts/p": "input directory",
	} {
		r.in = []byte("text")
		r.check("run echo.wasm --provenance p.json "+flags, 2, want)
	}
	for _, flags := range []string{
		"-o alias",
		"-o l/p --provenance parts/deep/p",
		"--output-files -o t-files/ --provenance t-files/results.csv",
		"--output-files -o t.csv --provenance t-files/p",
	} {
		r.check("run program.wasm --provenance p.json --param a=1 "+flags+" -- {a}", 2, "change the output")
	}
	r.write("a.py", []byte("import x\n"))
	r.check("run echo.wasm --provenance p.json --input in.txt -o l/../out", 2, "after a symbolic link")
	r.check("run a.py --provenance p.json --package l/../x.py -o out", 2, "after a symbolic link")
	r.check("infer echo.wasm --provenance p.json --input in.txt --classes - -o out", 2, "standard input")
	r.in = nil
	r.write("-", []byte("text"))
	r.check("run program.wasm --provenance p.json --param a=- --path a -o t.csv -- {a}", 2, "standard input")
	r.expectNothingSubmitted()
}

func TestProvenanceHasNothingPrivate(t *testing.T) {
	r := newRecording(t)
	r.check("run echo.wasm --input in.txt -o out --token alice --tenant alice --label a=alice --name alice --request-id alice "+
		"--address "+r.world.URL+" --provenance "+r.path("parts/p.json"), 0, "")
	for _, private := range []string{"alice", r.dir, r.world.URL} {
		if text := r.read("parts/p.json"); strings.Contains(text, private) {
			t.Errorf("%s is in %s", private, text)
		}
	}
	if !strings.Contains(r.err, "p.json --root .\n") {
		t.Errorf("the suggested command lacks its root: %s", r.err)
	}
	r.check("verify parts/p.json", 4, "set --root")
	r.check("verify parts/p.json --root parts/deep", 4, "contains the provenance file")
	r.check("verify parts/p.json --root .", 0, "command: cd .. && shardy run echo.wasm --input in.txt --output out\n")
}

func TestVerifyConvertedOutputs(t *testing.T) {
	r := newRecording(t)
	for range 2 { // The second run attaches to the first.
		r.record("run echo.wasm --input in.txt --split csv=1 --header-once -o once.csv --request-id once")
	}
	r.tampered(1, "does not follow", r.forge("once.csv", "ten\ntwo\nsix\n"))
	r.tampered(1, "chunk 1 in", r.edit("p.json.outputs", "one\ntwo\n"))
	r.tampered(1, "data after the output", r.edit("p.json.outputs", r.read("p.json.outputs")+"x"))

	r.record("run program.wasm --input parts --split files --chunk-env --data title=in.txt -o made")
	r.tampered(1, "made/deep/b differs", r.edit("made/deep/b", "C\n"))
	r.tampered(1, "reads parts/new", r.edit("parts/new", ""))
	r.tampered(0, "not checked: 1 other file in made", r.edit("made/new", ""))

	r.write("rows.csv", []byte("word,file\nx,parts/a\ny,parts/deep\n"))
	r.write("text", []byte("{word}\n"))
	const sweep = "run program.wasm --params rows.csv --path file --stdin-template text "
	r.record(sweep + "--parse csv=loud -o table.csv")
	table := strings.Replace(r.read("table.csv"), "Y", "Z", 1)
	r.tampered(1, "does not follow", r.forge("table.csv", table))
	r.tampered(1, "chunk 1 has another output", r.forge("table.csv", table, "X\n", "Z\n"))
	r.tampered(1, "the input of chunk 1", r.forge("parts/deep/b", "c\n"))

	r.record(sweep + "--output-files --keep-stderr -o tasks")
	r.tampered(1, "does not follow", r.forge("tasks/1/stdout", "Z\n"))
	r.tampered(1, "no chunk has produced it", r.edit("tasks/1/more", ""))
	r.tampered(0, "not checked: 1 other file in tasks", r.edit("tasks/1/.DS_Store", ""))
	r.tampered(1, "the subjects lack 1", func(s *provenance.Statement) { s.Subject = s.Subject[1:] })

	r.record("run program.wasm -o nothing --time-limit 1s -- quiet")
}

func TestVerifyCountsTheChunksOfACompressedInput(t *testing.T) {
	r := newRecording(t)
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, err := w.Write(bytes.Repeat([]byte(strings.Repeat("a", 1023)+"\n"), 17<<10)) // Only a pipe can hold this much.
	r.must(err)
	r.must(w.Close())
	r.write("in.gz", packed.Bytes())
	r.record("run program.wasm --input in.gz --split lines=4096 -o out")
	r.tampered(1, "the input of chunk 1", func(s *provenance.Statement) {
		first := r.read("out")[:4<<20]
		r.forge("out", first, first)(s)
		s.Chunks = s.Chunks[:1]
	})
}

func TestVerifyAppliesTheLimitsOfAResumption(t *testing.T) {
	r := newRecording(t)
	const run = "run program.wasm --input in.txt --fuel 1000 -o out --request-id low --provenance p.json --timeout 15m"
	r.step([]string{"workers", "starve"})
	r.check(run, 1, "pipeline resume")
	_, advice, _ := strings.Cut(r.err, "pipeline resume ")
	r.step([]string{"workers", "compute"})
	r.check("pipeline resume "+firstWord(advice)+" --fuel 1e9 -o out --timeout 15m", 0, "")
	r.check(run, 0, "shardy verify p.json")
	r.verify(0, "resumed with --fuel 1000000000")
	r.tampered(1, "has another output", r.forge("out", "TEN\n", "TEN\n"))
	r.tampered(4, "the pipeline was resumed", func(s *provenance.Statement) { s.Limits = nil })
	r.tampered(4, "but it succeeds", func(s *provenance.Statement) {
		r.forge("out", "")(s)
		s.Outputs[0] = provenance.Output{Failure: "out of fuel"}
		s.MaxFailures = 1
		s.Limits = append(s.Limits, provenance.Limits{Fuel: 1})
	})
}

func TestVerifyComputesOmittedAndNamedTasks(t *testing.T) {
	r := newRecording(t)
	r.write("text", []byte("x"))
	r.check("run program.wasm --param n=0..49 --input text --max-failures 1 -o t.csv --provenance p.json --timeout 15m", 0, "")
	outputs := slices.Repeat([]string{"X"}, 50)
	outputs[7] = "Y"
	wrong := r.forge("t.csv", strings.Replace(r.read("t.csv"), "\n7,ok,X", "\n7,ok,Y", 1), outputs...)
	r.tampered(1, "chunk 7 (n=7) has another output", wrong, "--sample", "1", "--chunk", "7")
	r.tampered(1, "chunk 7 (n=7) has another output", wrong, "--sample", "1", "--where", "n=7")
	r.verify(4, "matches no task", "--where", "n=50")
	r.verify(4, "want 0 to 49", "--chunk", "50")
	outputs[7] = ""
	r.tampered(1, "chunk 7 (n=7) was omitted", func(s *provenance.Statement) {
		r.forge("t.csv", strings.Replace(r.read("t.csv"), "\n7,ok,X", "\n7,failed: trap,", 1), outputs...)(s)
		s.Outputs[7] = provenance.Output{Failure: "trap"}
	}, "--sample", "1")
}

func TestVerifyAcceptsAnnotationsAndEnvelopes(t *testing.T) {
	r := newRecording(t)
	r.record("run echo.wasm --input in.txt -o out")
	annotated := []byte(strings.Replace(r.read("p.json"), `"name":"out"`, `"annotations":{"Name":[{"Digest":1}]},"name":"out"`, 1))
	r.write("p.json", annotated)
	r.verify(0, allConfirmed)
	const envelope = `{%s"payloadType": "application/vnd.in-toto+json", "payload": %q, "signatures": []}`
	r.write("p.json", fmt.Appendf(nil, envelope, "", base64.StdEncoding.EncodeToString(annotated)))
	r.verify(0, "not checked: the signatures")
	r.write("p.json", fmt.Appendf(nil, envelope, `"Payload": "",`, base64.StdEncoding.EncodeToString(annotated)))
	r.verify(4, "not a valid DSSE envelope")
}

func TestVerifyFollowsNoLinkOutOfItsRoot(t *testing.T) {
	r := newRecording(t)
	r.must(os.Symlink("deep/b", "parts/inner"))
	r.record("run program.wasm --input parts --split files --data title=in.txt --format csv -o t.csv")
	for _, target := range []string{r.path("in.txt"), r.path("missing"), r.path("parts"), "../../missing"} {
		for _, name := range []string{"in.txt", "t.csv", "parts/deep", "parts/new", "p.json.outputs"} {
			r.tampered(4, "leads out of the directory", func(*provenance.Statement) {
				r.must(os.RemoveAll(r.path(name)))
				r.must(os.Symlink(target, r.path(name)))
			})
		}
	}
	outside := filepath.Join(t.TempDir(), "input")
	r.must(os.WriteFile(outside, []byte("text"), 0o600))
	r.must(os.Symlink(outside, "linked"))
	r.check("run echo.wasm --input linked -o out --provenance p.json", 0, "shardy verify p.json --root ..")
	r.verify(0, allConfirmed, "--root", "/")
}

func TestVerifyStages(t *testing.T) {
	r := newRecording(t)
	r.record("run program.wasm --then echo.wasm --input in.txt --split lines -o out")
	r.write("work/stages.json", []byte(`{"input": "../in.txt", "split": "lines=1", "output": "out", "stages": [
		{"program": "../echo.wasm"},
		{"program": "../program.wasm", "feed": "gather", "chunk-size": 2},
		{"program": "../program.wasm", "feed": "reduce", "chunk-size": 4, "data": {"title": "../parts/a"}}]}`))
	r.record("run work/stages.json")
	r.verify(0, "computed 2 of 3 chunks at random", "--sample", "2")
	notKept := func(s *provenance.Statement) { s.Intermediate = nil }
	r.tampered(4, "no chunk was checked", notKept, "--sample", "2")
	r.tampered(0, allConfirmed, notKept)
	r.tampered(1, "chunk 0 of the last stage has another output", func(s *provenance.Statement) {
		notKept(s)
		r.forge("work/out", "TEN", "TEN")(s)
	})
}

func TestVerifySamplesAReduction(t *testing.T) {
	r := newRecording(t)
	r.record("run echo.wasm --then program.wasm --reduce echo.wasm --input in.txt --split lines=1 --max-failures 1 -o out")
	r.verify(0, "one wrong chunk can change the whole result", "--sample", "2")
	r.tampered(1, "the intermediate output of chunk 2", r.edit("p.json.outputs", "ONE\nTWO\n"), "--sample", "1")
	r.tampered(3, "p.json.outputs is missing", func(*provenance.Statement) { r.must(os.Remove(r.path("p.json.outputs"))) })
	claim := func(result, second string) func(*provenance.Statement) {
		return func(s *provenance.Statement) {
			r.forge("out", result, result)(s)
			r.write("p.json.outputs", []byte("ONE\n"+second+"SIX\n"))
			s.Intermediate[1].SHA256 = sha256.Sum256([]byte(second))
			if second == "" {
				s.Intermediate[1] = provenance.Output{Failure: "trap"}
			}
		}
	}
	r.tampered(1, "chunk 1 (in.txt line 2) has another output", claim("ONE\nTEN\nSIX\n", "TEN\n"))
	r.tampered(1, "chunk 1 (in.txt line 2) was omitted", claim("ONE\nSIX\n", ""))
	wrongResult := claim("TEN\n", "TWO\n")
	r.tampered(1, "chunk 0 of the last stage has another output", wrongResult, "--sample", "1")
	r.tampered(4, "each group of a reduction to 8 bytes", func(s *provenance.Statement) {
		wrongResult(s)
		s.InputLimit = min(s.InputLimit, 8)
	})

	t.Log("an intermediate output that is too large for a response of WatchResults")
	r.write("long.txt", []byte("a\n"+strings.Repeat("b", 300<<10)+"\n"))
	r.record("run program.wasm --reduce program.wasm --input long.txt --split lines=1 -o out")

	t.Log("a failure renumbers the chunks of the stage before the reduction")
	compute := computeInSandbox(t)
	r.world.Release(func(w *operatortest.World, task actors.Task) {
		if task.Spec.Stage == 0 && task.Spec.Input.Size > 4 {
			operatortest.Trap(w, task)
			return
		}
		compute(w, task)
	})
	r.write("in.txt", []byte("seven\none\ntwo\neleven\n"))
	r.record("run echo.wasm --max-output 4 --max-failures 2 --then program.wasm --reduce echo.wasm --input in.txt --split lines=1 -o out")
	r.verify(0, "omitted: 2 chunks", "--sample", "1")
	r.tampered(1, "--max-failures 1", func(s *provenance.Statement) { s.Command[slices.Index(s.Command, "--max-failures")+1] = "1" })
}

func TestVerifyModels(t *testing.T) {
	r := newRecording(t)
	r.write("words.onnx", onnxtest.Graph{
		Inputs:  []onnxtest.Port{onnxtest.Typed("id", onnx.Int64, "batch", 1)},
		Outputs: []onnxtest.Port{onnxtest.In("y")},
		Nodes:   []onnxtest.Node{{Op: "Gather", In: "w id", Out: "y"}},
		Weights: map[string]onnxtest.Tensor{"w": onnxtest.Floats([]int{3}, 10, 20, 30)},
	}.Bytes())
	r.write("ids.csv", []byte("\"a,b\",c\n0,0\n7,0\n1,0\n2,0\n"))
	r.record(`infer words.onnx --input ids.csv --columns "a,b" --chunk-samples 2 --max-failures 2 -o y.csv`)
	floats := func(v ...float32) string { return string(infertest.EncodeFloats(v)) }
	const wrong = "sample,y\n1,10\n3,20\n4,31\n"
	r.tampered(1, "does not follow", r.forge("y.csv", wrong))
	r.tampered(1, "chunk 1 has another output", r.forge("y.csv", wrong, floats(10), floats(20, 31)))
	r.tampered(1, "one result for each", r.forge("y.csv", r.read("y.csv"), floats(10, 20), floats(30)))
	r.tampered(1, "sample 3 was omitted", func(s *provenance.Statement) { s.Choices.Omitted = []int{1, 2} })
	r.tampered(1, "cannot omit", func(s *provenance.Statement) { s.Choices.Omitted = []int{-1} })
	r.tampered(1, "the fuel limit", func(s *provenance.Statement) { s.Choices = provenance.Choices{} })
	r.tampered(1, "the program or the settings", r.forge("words.onnx", strings.Replace(r.read("words.onnx"), floats(30), floats(31), 1)))

	r.write("x.csv", []byte("1,2\n3,-4\n100,0.2\n"))
	r.write("halved.onnx", infertest.HalvingNetwork.Bytes())
	r.record("infer halved.onnx --input x.csv --card --chunk-samples 2 -o y.npz")
	negate := func(dims ...any) []byte {
		return onnxtest.Graph{
			Inputs:  []onnxtest.Port{onnxtest.In("x", dims...)},
			Outputs: []onnxtest.Port{onnxtest.In("y")},
			Nodes:   []onnxtest.Node{{Op: "Neg", In: "x", Out: "a"}, {Op: "Neg", In: "a", Out: "y"}},
		}.Bytes()
	}
	r.write("batch.onnx", negate(2, 2))
	r.record("infer batch.onnx --input x.csv --chunk-samples 1 -o y.npy")

	r.write("copy.onnx", negate("batch", 3, "height", "width"))
	r.writeGradient(t, "photos/a.png", 9, 5)
	r.writeGradient(t, "photos/deep/c.png", 3, 3)
	r.record("infer copy.onnx --input photos --pixels 0..1 --mean 0.48145466 --std 0.26862954 --output-pixels minmax " +
		"--stages 2 --format png -o images")
	r.tampered(1, "does not follow", r.forge("images/a.png", r.read("images/deep/c.png")))
	r.tampered(1, "not among the recorded inputs", r.edit("preprocessor_config.json", "{}"))
}

func TestVerifyTexts(t *testing.T) {
	r := startRecording(newTextScript(t))
	r.record(strings.Join(textCommand("tokens.onnx --chunk-samples 3 -o y.jsonl"), " "))
}

// People publish provenance files, so every later release must confirm these. Do not regenerate them.
func TestVerifyFilesOfTheFirstFormat(t *testing.T) {
	s := &script{t: t}
	s.check("verify testdata/provenance-v1/split.json", 0, allConfirmed)
	s.check("verify testdata/provenance-v1/sweep.json", 0, allConfirmed)
	s.check("verify testdata/provenance-v1/ambiguous.json", 0, allConfirmed)
}
