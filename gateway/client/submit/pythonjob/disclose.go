package pythonjob

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/shardy-network/orchestrator/gateway/client/submit/internal/credential"
)

// Code may read a file that it does not name if it lists a directory, finds its own one, or passes anything but
// one literal to a function that opens files.
var computesPaths = regexp.MustCompile(`(glob|iterdir|listdir|scandir|walk|joinpath|path\.join|chdir)\(` +
	`|__file__|__path__|resources|pkgutil` +
	`|(open|Path|\bread(_\w+)?|\bload_\w+|loadtxt|_file|dotenv_values)\(\s*([^\s\d"')]|["'][^"']*["']\s*[^\s,)])`)

// A Disclosure says what the packages of a script reveal to workers. It never holds the value of a credential.
type Disclosure struct {
	Packages    []File   // the files to send
	Own         []string // the names of those that are not installed
	Withheld    []string // the names of the data files that have a credential, and that no source refers to
	Credentials []string // the places of the credentials that remain, such as "API_KEY in app/settings.py"
}

// Disclose examines the packages of a script. installed reports whether a file belongs to an installed package, whose
// documentation often has invented passwords. Such a file is only searched for keys, and is never withheld.
func Disclose(script Script, packages []File, installed func(name string) bool) (d Disclosure) {
	// The sources are kept by wheel, because a wheel finds no files but its own unless the user's code names them.
	settings := strings.Join(slices.Concat(script.Args, script.Env), "\n")
	sources := map[string][]byte{"": slices.Concat(script.Data, []byte(settings))}
	for _, f := range packages {
		if path.Ext(f.Name) == ".py" && !installed(f.Name) {
			sources[f.Wheel] = append(sources[f.Wheel], f.Data...)
		}
	}
	for _, f := range packages {
		if installed(f.Name) {
			d.add(credential.KeyIn(f.Data), f.Name)
			d.Packages = append(d.Packages, f)
			continue
		}
		what := credential.InFile(f.Name, f.Data)
		if what != "" && !mayBeRead(f.Name, sources[""]) && !mayBeRead(f.Name, sources[f.Wheel]) {
			d.Withheld = append(d.Withheld, f.Name)
			continue
		}
		d.add(what, f.Name)
		d.Packages = append(d.Packages, f)
		d.Own = append(d.Own, f.Name)
	}
	return d
}

func (d *Disclosure) add(what, where string) {
	if what != "" {
		d.Credentials = append(d.Credentials, what+" in "+where)
	}
}

// mayBeRead errs towards true, because a script may take a missing file for an optional one and print a wrong result.
func mayBeRead(file string, sources []byte) bool {
	if path.Ext(file) == ".py" || strings.HasSuffix(path.Dir(file), "-info") { // Python itself reads these.
		return true
	}
	parts := []string{regexp.QuoteMeta(strings.TrimSuffix(path.Base(file), path.Ext(file)))}
	if ext := path.Ext(file); ext != "" {
		parts = append(parts, `(["'}*]|%s)`+regexp.QuoteMeta(ext)) // as in f"{name}.ini"
	}
	for directory := range strings.SplitSeq(path.Dir(file), "/") {
		parts = append(parts, `["'/]`+regexp.QuoteMeta(directory)+`(/?["']|/[\w-]*[{%])`)
	}
	mentioned, err := regexp.Match(strings.Join(parts, "|"), sources) // It fails for a name that is not UTF-8.
	return err != nil || mentioned || computesPaths.Match(sources)
}
