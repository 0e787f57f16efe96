package service

import (
	"bytes"
	"encoding/xml"
	"errors"
	"io"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
)

var awkward = Program{
	Args: []string{"/my programs/worker", `a"<b>&$HOME`, "30%", `C:\é\`},
	Dir:  "/my home",
	Env:  []string{"NO_PROXY=a b"},
}

func TestUnitKeepsArguments(t *testing.T) {
	unit, err := defineUnit(awkward)
	want := `ExecStart=":/my programs/worker" "a\"<b>&$HOME" "30%%" "C:\\é\\"` + "\n"
	if err != nil || !strings.Contains(string(unit), want) {
		t.Errorf("got %s, %v; want %s", unit, err, want)
	}
}

func TestAgentKeepsArguments(t *testing.T) {
	var got struct {
		Args []string `xml:"dict>array>string"`
	}
	err := xml.Unmarshal(defineAgent(awkward, "log"), &got)
	if err != nil || !slices.Equal(got.Args, awkward.Args) {
		t.Errorf("got %q, %v", got.Args, err)
	}
}

func TestTaskKeepsArguments(t *testing.T) {
	task, err := defineTask(awkward, User{ID: "S-1-5-21"})
	if err != nil {
		t.Fatal(err)
	}
	d := xml.NewDecoder(unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(bytes.NewReader(task)))
	d.CharsetReader = func(_ string, decoded io.Reader) (io.Reader, error) { return decoded, nil }
	var got struct {
		Arguments string `xml:"Actions>Exec>Arguments"`
	}
	if err := d.Decode(&got); err != nil || got.Arguments != `"a\"<b>&$HOME" "30%" "C:\é\\"` {
		t.Errorf("got %s, %v", got.Arguments, err)
	}
	if _, err := defineTask(Program{Args: []string{"worker", "%PATH%"}}, User{}); err == nil {
		t.Error("accepted an argument that Windows would change")
	}
}

func TestDefinitionExistsOnlyWhileInstalled(t *testing.T) {
	for _, system := range []string{"linux", "darwin", "windows"} {
		s, err := For(system, User{ID: "1000", Home: t.TempDir(), ConfigDir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		failing := func(command []string) Runner {
			return func(args []string) error {
				if slices.Equal(args, command) {
					return errors.New("refused")
				}
				return nil
			}
		}
		check := func(step string, err error, wantSuccess, wantFile bool) {
			t.Helper()
			_, missing := os.Stat(s.File)
			if (err == nil) != wantSuccess || (missing == nil) != wantFile {
				t.Errorf("%s, %s: error %v, file %v", system, step, err, missing)
			}
		}
		works := failing(nil)
		check("no manager", s.Install(awkward, failing(s.probe)), false, false)
		check("refused", s.Install(awkward, failing(s.register[0])), false, false)
		check("line break", s.Install(Program{Args: awkward.Args, Dir: "/a\nb"}, works), false, false)
		check("install", s.Install(awkward, works), true, true)
		check("replace", s.Install(awkward, works), true, true)
		check("uninstall", s.Uninstall(works), true, false)
		check("uninstall again", s.Uninstall(works), false, false)
	}
}

func TestUnitRestartsAfterEveryFailureButABan(t *testing.T) {
	unit, err := defineUnit(awkward)
	others := bytes.Replace(unit, []byte("RestartPreventExitStatus=4\n"), nil, 1)
	if err != nil || len(others) == len(unit) || !bytes.Contains(unit, []byte("Restart=on-failure")) ||
		bytes.Contains(others, []byte("ExitStatus")) {
		t.Errorf("got %s, %v", unit, err)
	}
}

func FuzzDefinitionsAreReadBack(f *testing.F) {
	for _, text := range append([]string{"", `a\\"b\"`, "%%", "ExecStart=a 'b"}, awkward.Args...) {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, system := range []string{"linux", "darwin", "windows"} {
			s, _ := For(system, User{})
			_, _ = s.parse([]byte(text)) // It must not panic.
			want := Program{Args: []string{"/worker", text, "last"}, Dir: "/" + text}
			if system != "windows" {
				want.Env = []string{"A=" + text}
			}
			definition, err := s.define(want)
			if err != nil || !utf8.ValidString(text) ||
				strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
				continue
			}
			if got, err := s.parse(definition); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %q, %v; want %q", system, got, err, want)
			}
		}
	})
}
