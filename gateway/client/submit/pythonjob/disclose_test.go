package pythonjob

import (
	"slices"
	"strings"
	"testing"
)

func TestOnlyUnreferencedCredentialFilesAreWithheld(t *testing.T) {
	script := Script{File: File{Name: "main", Data: []byte("open('app/db.ini')")}}
	d := Disclose(script, []File{
		{Name: "app/__init__.py", Data: []byte("password = read()\nx = os.getenv('SECRET', 'tiger')\n")},
		{Name: "app/api_key.txt", Data: []byte("abcd1234\n")},
		{Name: "app/db.ini", Data: []byte("password = tiger\n")},
		{Name: "app/prod.env", Data: []byte("RATE=2\r\nDB_PASSWORD=tiger\r\n")},
		{Name: "library/example.ini", Data: []byte("password = tiger\n")},
	}, func(name string) bool { return strings.HasPrefix(name, "library/") })
	sent := []string{"SECRET in app/__init__.py", "password in app/db.ini"}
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
