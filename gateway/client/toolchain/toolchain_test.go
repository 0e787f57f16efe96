package toolchain

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestParseKeepsOnlyPortableOptions(t *testing.T) {
	for _, c := range []struct{ line, flags, inputs string }{
		{"-O3 -march=native -m64 -g -pthread -fPIC -Werror a.c -lm", "-O3", "a.c:c -lm:"},
		{"-I/usr/include/ -I /usr/include/eigen3 -L/usr/lib/x86_64-linux-gnu -L lib", "-I /usr/include/eigen3", "-Llib:"},
		{"-Wl,-rpath -Wl,/x,-E,-z,relro,-z,stack-size=16 -Xlinker --as-needed a.o", "", "-z: stack-size=16: a.o:"},
		{"-x c++ a.txt -xnone b.c c.cc", "", "a.txt:c++ b.c:c c.cc:c++"},
		{"-MF a.c -D X -flto=auto --param x=1 -mllvm -x", "-MF a.c -D X -flto -mllvm -x", ""},
		{"-msse3", "-D__SSE__ -D__SSE2__ -D__SSE3__", ""},
	} {
		r, err := parse(C, strings.Fields(c.line))
		var inputs []string
		for _, in := range r.inputs {
			inputs = append(inputs, in.word+":"+string(in.language))
		}
		if err != nil || strings.Join(r.flags, " ") != c.flags || strings.Join(inputs, " ") != c.inputs {
			t.Errorf("%s: got %q and %q, %v; want %q and %q", c.line, r.flags, inputs, err, c.flags, c.inputs)
		}
	}
	if _, err := parse(C, []string{"a.c", "-o"}); err == nil {
		t.Error("-o was accepted without a value")
	}
}

func TestSharedLibraryIsLinkedWholeAndOnce(t *testing.T) {
	got := withSharedLibraries([]string{"-lx", "-L.", "libx.so", "-lm"}, func(p string) bool { return p == "libx.so" })
	if want := strings.Fields("--whole-archive libx.so --no-whole-archive -L. -lm"); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMissingCompilerNamesItsInstallation(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	t.Setenv("SHARDY_RUNTIMES", t.TempDir())
	_, err := Toolchain{}.CompileFile(t.Context(), "a.c")
	if !errors.Is(err, ErrMissing) || !strings.Contains(err.Error(), " install ") {
		t.Errorf("got %v", err)
	}
}

const sampleLayout = `    Addr      Off     Size Out     In      Symbol
       -       24       10 GLOBAL
       0        0        0         __stack_pointer
       -       4f       e8 CODE
       -       50       d9         my lib.a(a.o):(f(int, char))
       -       50       d9                 f(int, char)
       - 100000129        b         <internal>:(CODE)
       -      137    186ce DATA
     400      138    186c1 .tdata
     400      140        4         a.o:(.tdata.a)
`

func TestFunctionOriginsFollowTheMap(t *testing.T) {
	if got := functionOrigins(sampleLayout); !slices.Equal(got, []string{"my lib.a(a.o):(f(int, char))", "<internal>:(CODE)"}) {
		t.Errorf("got %q", got)
	}
}

func FuzzFunctionOrigins(f *testing.F) {
	f.Add(sampleLayout)
	f.Fuzz(func(t *testing.T, layout string) {
		for _, origin := range functionOrigins(layout) {
			if !strings.Contains(layout, origin) || !strings.Contains(layout, "CODE") {
				t.Errorf("%q is not a function of the map", origin)
			}
		}
	})
}

func FuzzParse(f *testing.F) {
	f.Add("-O2 -xc - -o a -Wl,-z,now,-rpath  -L. -lm")
	f.Fuzz(func(t *testing.T, line string) {
		r, err := parse(CXX, append([]string{"first.c"}, strings.Split(line, " ")...))
		if err == nil && r.inputs[0] != (input{word: "first.c", language: CXX}) {
			t.Errorf("later arguments changed the first file: %v", r.inputs)
		}
	})
}

func FuzzLauncher(f *testing.F) {
	f.Add(launcher("/bin/shardy"))
	f.Fuzz(func(t *testing.T, rest []byte) {
		module := append([]byte("\x00asm"), rest...)
		for _, file := range [][]byte{module, append(launcher("/my bin/shardy"), module...)} {
			if got := WithoutLauncher(file); !bytes.Equal(got, module) {
				t.Errorf("got %q, want %q", got, module)
			}
		}
		if got := WithoutLauncher(rest); !bytes.Equal(got, rest) && !bytes.HasPrefix(got, module[:4]) {
			t.Errorf("a script became %q", got)
		}
	})
}

func TestVariadicArgumentsTakeEightBytes(t *testing.T) {
	for line, want := range map[string]string{
		`  %n = call i32 (ptr, i32, ...) @f(ptr @s, i32 1, i32 noundef %x, i64 2, double 1.0, float %y) #3`: `  %n = call i32 (ptr, i32, ...) @f(ptr @s, i32 1, i32 noundef %x, i32 0, i64 2, double 1.0, float %y, i32 0) #3`,
		`  invoke void (...) %p(ptr byval(%"a<int, (2>") %v, i8 1) [ "funclet"(token %0) ]`:                 `  invoke void (...) %p(ptr byval(%"a<int, (2>") %v, i8 1, i32 0) [ "funclet"(token %0) ]`,
		`  call void (ptr, ...) @f(ptr getelementptr (i8, ptr @s, i32 1), <2 x i32> <i32 1, i32 2>)`:        "",
		`declare i32 @printf(ptr, ...) #1`:                                 "",
		`@s = constant [30 x i8] c"  call void (...) @f(i32 1)\00"`:        "",
		`  %argp.next2 = getelementptr inbounds i8, ptr %argp.cur1, i64 4`: `  %argp.next2 = getelementptr inbounds i8, ptr %argp.cur1, i64 8`,
		`  %argp.next = getelementptr inbounds i8, ptr %argp.cur, i64 48`:  "",
	} {
		if got := adaptListing(line + "\n"); !strings.Contains(got, cmp.Or(want, line)+"\n") {
			t.Errorf("got  %swant %s", got, cmp.Or(want, line))
		}
	}
}

func FuzzArguments(f *testing.F) {
	f.Add(`i32 1, ptr byval(%"a, b") %v, <2 x i8> <i8 1, i8 2>) #1`)
	f.Fuzz(func(t *testing.T, text string) {
		if args, rest := cutArguments(text); strings.Join(args, ", ")+rest != text {
			t.Errorf("%q became %q and %q", text, args, rest)
		}
	})
}

func FuzzListing(f *testing.F) {
	f.Add(`@s = constant [4 x i8] c"%ld\00"` + "\n  call void (ptr, ...) @f(ptr @s, i64 1)\n  %1 = fptoui float %0 to i8\n")
	f.Add("%struct.a = type { i32, [2 x %struct.a] }\n@v = common hidden global %struct.a zeroinitializer, align 4\n")
	f.Add("a:\n  %1 = catchpad within %0 [ptr null]\n  %2 = call ptr @_ZTW1v()\n  catchret from %1 to label %a\n}\n")
	f.Fuzz(func(t *testing.T, listing string) {
		for line := range strings.Lines(adaptListing(listing)) {
			if commonLine.MatchString(line) {
				t.Errorf("a common symbol remains in %q", line)
			}
		}
	})
}

func FuzzResponseWords(f *testing.F) {
	f.Add(`-DX="a 'b\"`, "'rest")
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace
	f.Fuzz(func(t *testing.T, word, rest string) {
		if got := responseWords([]byte(` -c  "` + escape(word) + "\"\n" + rest)); got[0] != "-c" || got[1] != word {
			t.Errorf("got %q, want %q second", got, word)
		}
	})
}
