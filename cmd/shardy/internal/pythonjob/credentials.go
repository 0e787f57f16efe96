package pythonjob

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"
)

// maxSettingsBytes is the size above which a file is data, in which a word such as "password" means nothing.
const maxSettingsBytes = 64 << 10

// These rules correspond to those of the Python client's _secrets.py, and are tested with the same examples.
var (
	// Each format begins with a literal, which makes the search fast.
	keyFormats = []*regexp.Regexp{
		regexp.MustCompile(`-----BEGIN [A-Z ]*PRIVATE KEY[A-Z ]*-----[\s\\rn]+[\w+/-]{8}`),
		regexp.MustCompile(`sk-[\w-]*[^\W_]{10}[\w-]{6,}|sk_(live|test)_[\w-]{16,}`),
		regexp.MustCompile(`gh[opsur]_[^\W_]{30,}`),
		regexp.MustCompile(`github_pat_\w{30,}`),
		regexp.MustCompile(`glpat-[\w-]{20,}`),
		regexp.MustCompile(`A([KS]IA[A-Z0-9]{16}|Iza[\w-]{35})`),
		regexp.MustCompile(`xox[abprs]-\d[\w-]{16}`),
		regexp.MustCompile(`hf_[^\W_]{34}`),
	}
	notAKey     = regexp.MustCompile(`^sk-\D*$|^[A-Z]*$|EXAMPLE$`)
	wordEnd     = regexp.MustCompile(`[\w+/]$`)
	webToken    = regexp.MustCompile(`eyJ[\w-]{10,}\.eyJ[\w-]{10,}\.[\w-]{16}`)
	urlPassword = regexp.MustCompile(`://[\w.%+-]*:([^\x00- /@"']{3,})@[\w\[]`)
	dummy       = regexp.MustCompile(`^(?i:pass|passwd|password|pwd|secret|x+|\*+)$|^([$<{]|%[s(])`)

	// In source code, a value without quotes is an expression. A name may have an annotation, or be that of a variable
	// of the environment, followed by its default.
	sourceSetting = regexp.MustCompile(
		`(?:([\w-]+)["']?\]?\s*(?::\s*\w+\s*=|[:=])|(?:getenv|environ\.get)\(["'](\w+)["'],)[ \t]*[rb]?["']([^"'\n]{4,})["']`,
	)
	dataSetting = regexp.MustCompile(
		`(?m)([\w-]+)["']?[ \t]*[:=][ \t]*(?:["']([^"'\n]{4,})["']|([^\s"';&]{4,})\r?(?:$|[;&]))`,
	)

	wordBreak  = regexp.MustCompile(`([a-z])([A-Z])|[ .-]`)
	strongName = regexp.MustCompile(`(password|passwd|passphrase|secret|(db|smtp|mail|admin|user|ftp|sql)_?(pass|pwd|pw)` +
		`|(api|access|secret|private|signing|encryption|license|auth)_?key|(api|access|auth|refresh|bearer|bot)_?token)s?` +
		`(_?(\d+|prod|dev|test|live|old|new))?$`)
	weakName = regexp.MustCompile(`(^|_)(token|key|auth|authorization|credential|cred|dsn|pass|pwd|cookie)s?$`)
	dataKey  = regexp.MustCompile(
		`(^|(^|_)(cache|sort|primary|foreign|partition|row|group|object|s3|hash|public|join)_)keys?$`,
	)
	random   = regexp.MustCompile(`^((Bearer|Basic|Token) )?[\w+/=.:-]{16,}$`)
	ordinary = regexp.MustCompile(`^\D*$|^[^A-Za-z]*$|^/|\.[a-z]{2,7}$`)
	template = regexp.MustCompile(
		`^(<.*>|\$?\{.*\}|%\(.*\)s|\$[A-Z_]+|[A-Z]+(_[A-Z]+)+|.*[:?] ?|[x*.]+|(?i:none|null|true|false))$`,
	)

	// With these functions, code may read a file that it does not name.
	listsFiles = regexp.MustCompile(`(glob|iterdir|listdir|scandir|walk)\(`)
)

// A Disclosure says what a script and its packages reveal to workers. It never holds the value of a credential.
type Disclosure struct {
	Packages    []File   // the files to send
	Own         []string // the names of those that are not installed
	Withheld    []string // the names of the data files that have a credential, and that no source refers to
	Credentials []string // the places of the credentials that remain, such as "API_KEY in app/settings.py"
}

// Disclose examines a script and its packages. installed reports whether a file belongs to an installed package, whose
// documentation often has invented passwords. Such a file is only searched for keys, and is never withheld.
func Disclose(script Script, packages []File, installed func(name string) bool) (d Disclosure) {
	sources := slices.Concat(script.Data, []byte(strings.Join(slices.Concat(script.Args, script.Env), "\n")))
	for _, f := range packages {
		if path.Ext(f.Name) == ".py" && !installed(f.Name) {
			sources = append(sources, f.Data...)
		}
	}
	d.add(sourceCredential(script.Data), script.Name)
	d.add(dataCredential([]byte(strings.Join(script.Args, "\n"))), "the arguments")
	d.add(dataCredential([]byte(strings.Join(script.Env, "\n"))), "the environment")
	for _, f := range packages {
		if installed(f.Name) {
			d.add(keyIn(f.Data), f.Name)
			d.Packages = append(d.Packages, f)
			continue
		}
		what := f.Credential()
		if what != "" && !mayBeRead(f.Name, sources) {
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

func mayBeRead(file string, sources []byte) bool {
	if path.Ext(file) == ".py" || strings.HasSuffix(path.Dir(file), "-info") { // Python itself reads these.
		return true
	}
	return bytes.Contains(sources, []byte(stem(file))) || listsFiles.Match(sources)
}

func stem(file string) string { return strings.TrimSuffix(path.Base(file), path.Ext(file)) }

// Credential names the credentials that the file seems to have, without their values. It returns "" if it has none.
func (f File) Credential() string {
	switch path.Ext(f.Name) {
	case ".py":
		return sourceCredential(f.Data)
	case ".p12", ".pfx", ".jks", ".keystore":
		return "a key"
	}
	word := bytes.TrimSpace(f.Data)
	if len(word) <= maxSettingsBytes && !bytes.ContainsAny(word, " \n\"'") && looksSecret(stem(f.Name), string(word)) {
		return "a key or a password" // The file is named like api_key.txt.
	}
	return dataCredential(f.Data)
}

func sourceCredential(source []byte) string {
	var names []string
	for _, m := range sourceSetting.FindAllStringSubmatch(string(source), -1) {
		if name := m[1] + m[2]; looksSecret(name, m[3]) {
			names = append(names, name)
		}
	}
	return describeCredentials(names, source)
}

func dataCredential(data []byte) string {
	var names []string
	if len(data) <= maxSettingsBytes {
		for _, m := range dataSetting.FindAllStringSubmatch(string(data), -1) {
			if looksSecret(m[1], m[2]+m[3]) {
				names = append(names, m[1])
			}
		}
	}
	return describeCredentials(names, data)
}

// describeCredentials joins the names of settings. If there are none, it looks for the known formats.
func describeCredentials(names []string, data []byte) string {
	if len(names) > 0 {
		slices.Sort(names)
		return strings.Join(slices.Compact(names), " and ")
	}
	for _, m := range urlPassword.FindAllSubmatch(data, -1) {
		if !dummy.Match(m[1]) {
			return "a URL with a password"
		}
	}
	if webToken.Match(data) {
		return "a token"
	}
	return keyIn(data)
}

func keyIn(data []byte) string {
	for _, format := range keyFormats {
		for _, at := range format.FindAllIndex(data, -1) {
			before := data[max(at[0]-1, 0):at[0]]
			if !wordEnd.Match(before) && !notAKey.Match(data[at[0]:at[1]]) {
				return "a key"
			}
		}
	}
	return ""
}

// looksSecret reports whether a setting is a credential by its name. Under a name such as "token", which has other
// meanings, the value must also look random.
func looksSecret(name, value string) bool {
	const minPassword = 4
	switch words := snakeCase(name); {
	case len(value) < minPassword:
		return false
	case strongName.MatchString(words):
		return !strings.Contains(words, snakeCase(value)) && !template.MatchString(value)
	case name == "KEY", weakName.MatchString(words) && !dataKey.MatchString(words):
		return random.MatchString(value) && !ordinary.MatchString(value)
	}
	return false
}

func snakeCase(name string) string {
	return strings.Trim(strings.ToLower(wordBreak.ReplaceAllString(name, "${1}_${2}")), "_")
}
