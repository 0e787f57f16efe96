package pythonjob

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestCredentialsAreRecognisedAsInThePythonClient(t *testing.T) {
	examples, err := os.ReadFile("../../../../gateway/client/python/tests/credentials.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(strings.ReplaceAll(string(examples), "~", "")) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		if fields[0] == "#" {
			continue
		}
		forms := map[string]string{"a.py": "%s: str = '%s'\n", "a.json": `{"%s": "%s"}`}
		if strings.Contains(fields[1], ".") {
			forms = map[string]string{fields[1]: "%[2]s"}
		}
		for name, form := range forms {
			f := File{Name: name, Data: fmt.Appendf(nil, form, fields[1], fields[2])}
			if got := f.Credential(); (got != "") != (fields[0] == "secret") || strings.Contains(got, fields[2]) {
				t.Errorf("%s: got %q for a value that is %s", f.Data, got, fields[0])
			}
		}
	}
}

func TestOnlyUnreferencedCredentialFilesAreWithheld(t *testing.T) {
	script := Script{File: File{Name: "main", Data: []byte("open('app/db.ini')")}, Env: []string{"API_KEY=abcd1234"}}
	d := Disclose(script, []File{
		{Name: "app/__init__.py", Data: []byte("password = read()\nx = os.getenv('SECRET', 'tiger')\n")},
		{Name: "app/api_key.txt", Data: []byte("abcd1234\n")},
		{Name: "app/db.ini", Data: []byte("password = tiger\n")},
		{Name: "app/prod.env", Data: []byte("RATE=2\r\nDB_PASSWORD=tiger\r\n")},
		{Name: "library/example.ini", Data: []byte("password = tiger\n")},
	}, func(name string) bool { return strings.HasPrefix(name, "library/") })
	sent := []string{"API_KEY in the environment", "SECRET in app/__init__.py", "password in app/db.ini"}
	if !slices.Equal(d.Credentials, sent) {
		t.Errorf("got the credentials %q, want %q", d.Credentials, sent)
	}
	if !slices.Equal(d.Withheld, []string{"app/api_key.txt", "app/prod.env"}) || len(d.Packages) != 3 || len(d.Own) != 2 {
		t.Errorf("withheld %q, and sent %d files including %q", d.Withheld, len(d.Packages), d.Own)
	}
}

func TestFileWithComputedNameIsSentWithAWarning(t *testing.T) {
	files := []File{{Name: "app/conf/prod.ini", Data: []byte("password = tiger\n")}}
	for source, sent := range map[string]int{
		`ConfigParser().read(f"app/conf/{name}.ini")`: 1,
		`library.settings(name + ".ini")`:             1,
		`library.Loader("app/conf")`:                  1,
		`open(input())`:                               1,
		`library.settings(__file__)`:                  1,
		`import app; json.loads(sys.stdin.read())`:    0,
		`open("app/rates.ini").read(100)`:             0,
	} {
		d := Disclose(Script{File: File{Name: "main", Data: []byte(source)}}, files, func(string) bool { return false })
		if len(d.Packages) != sent || len(d.Credentials) != sent {
			t.Errorf("%s: sent %d files with the warnings %q, want %d", source, len(d.Packages), d.Credentials, sent)
		}
	}
}

func TestPasswordIsFoundInArguments(t *testing.T) {
	for line, want := range map[string]int{"--password=hunter2": 1, "--password hunter2": 1, "--password --verbose": 0} {
		if d := Disclose(Script{Args: strings.Fields(line)}, nil, nil); len(d.Credentials) != want {
			t.Errorf("%s: got the credentials %q, want %d", line, d.Credentials, want)
		}
	}
}

func FuzzKeyIsFoundInAnyFile(f *testing.F) {
	f.Add("a.py", "password = '", "'")
	f.Add("a.bin", "\xff://", "@")
	f.Fuzz(func(t *testing.T, name, before, after string) {
		file := File{Name: name, Data: []byte(before + " ghp_" + strings.Repeat("a1", 18) + " " + after)}
		if file.Credential() == "" {
			t.Errorf("found no credential in %q", file.Data)
		}
	})
}
