package submit

import (
	"bytes"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/shardy-network/orchestrator/events/safetext"
	"github.com/shardy-network/orchestrator/gateway/client/submit/pythonjob"
)

// The commands that compile a source file, the second argument, to a program, the first.
const (
	buildC    = "shardy cc -O2 -o %s %s"
	buildCPP  = "shardy c++ -O2 -o %s %s"
	buildGo   = "GOOS=wasip1 GOARCH=wasm go build -o %s %s"
	buildRust = "rustc --target wasm32-wasip1 -O -o %s %s"
)

// languages maps the extension of a source file to its language and build command. [ReadModule] compiles C, C++ and Fortran.
var languages = map[string]struct{ name, build string }{
	".go":  {"Go", buildGo},
	".rs":  {"Rust", buildRust},
	".wat": {"WebAssembly text", "wat2wasm -o %s %s"},
}

var scriptExtensions = map[string]bool{".js": true, ".mjs": true, ".rb": true, ".lua": true, ".pl": true, ".php": true, ".sh": true}

// nativeFormat returns the name of an executable's format, or "" for any other file.
func nativeFormat(b []byte) string {
	switch magic := string(b[:min(len(b), 4)]); {
	case magic == "\x7fELF":
		return "ELF"
	case magic == "\xcf\xfa\xed\xfe", magic == "\xce\xfa\xed\xfe", magic == "\xca\xfe\xba\xbe" && !isJavaClass(b):
		return "Mach-O"
	case strings.HasPrefix(magic, "MZ") && bytes.Contains(b[:min(len(b), 1024)], []byte("PE\x00\x00")):
		return "PE"
	}
	return ""
}

// isJavaClass tells a class file from a universal Mach-O binary, which has the same magic number. A
// version of at least 45 follows it in one, and a small number of architectures in the other.
func isJavaClass(b []byte) bool { return len(b) >= 8 && b[7] >= 45 }

// refuseUncompiled returns an error that says what to run instead, if a file that was given as a
// module is a native executable, source code or a script.
func refuseUncompiled(file string, content []byte) error {
	if bytes.HasPrefix(content, []byte("\x00asm")) {
		return nil
	}
	extension := filepath.Ext(file)
	stem := strings.TrimSuffix(filepath.Base(file), extension)
	if format := nativeFormat(content); format != "" {
		if extension == ".wasm" {
			stem = strings.TrimSuffix(file, extension)
		}
		return Refusedf("%s is a native executable (%s), but a job must be WebAssembly: build its source %s",
			file, format, rebuildAdvice(stem, content))
	}
	if l, ok := languages[strings.ToLower(extension)]; ok {
		out := safetext.QuoteShell(stem + ".wasm")
		return Refusedf("%s is %s source code: build it with `%s`, and pass %s instead",
			file, l.name, fmt.Sprintf(l.build, out, safetext.QuoteShell(file)), out)
	}
	if pythonjob.IsScript(file, content) {
		return Refusedf("%s is a Python script, which needs a deployment's runtime: use `shardy run %s`", file, safetext.QuoteShell(file))
	}
	if bytes.HasPrefix(content, []byte("#!")) || scriptExtensions[extension] {
		name := filepath.Base(file)
		return Refusedf("%s is a script, but a job must be WebAssembly: pass a build of its interpreter for WASI preview 1 "+
			"instead, as in `INTERPRETER.wasm --data %s --arg %s`", file, safetext.QuoteShell(name+"="+file), safetext.QuoteShell("/data/"+name))
	}
	return nil
}

// rebuildAdvice returns the build command for the language that an executable was written in, judged
// by strings that compilers leave in it.
func rebuildAdvice(stem string, executable []byte) string {
	has := func(text string) bool { return bytes.Contains(executable, []byte(text)) }
	out := safetext.QuoteShell(stem + ".wasm")
	switch {
	case has("\xff Go buildinf:"):
		return fmt.Sprintf("with `"+buildGo+"`", out, ".")
	case has("rust_begin_unwind"), has("RUST_BACKTRACE"):
		return fmt.Sprintf("with `"+buildRust+"` or `cargo build --release --target wasm32-wasip1`", out, safetext.QuoteShell(stem+".rs"))
	case has("libstdc++"), has("libc++"):
		return fmt.Sprintf("with `"+buildCPP+"` or `shardy build make`", out, safetext.QuoteShell(stem+".cpp"))
	}
	return fmt.Sprintf("for WASI preview 1; for C, the command is `"+buildC+"` or `shardy build make`",
		out, safetext.QuoteShell(stem+".c"))
}
