// Package credential finds what looks like a key or a password in the things that a run sends to workers. Its results
// name a credential and its place, and never have its value.
package credential

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"
)

// maxSettingsBytes is the size above which a file is data, in which a word such as "password" means nothing.
const maxSettingsBytes = 64 << 10

// These rules correspond to those of the Python client's _analysis/_secrets.py, and are tested with the same examples.
var (
	// Each format begins with a literal, which makes the search fast.
	keyFormats = []*regexp.Regexp{
		regexp.MustCompile(`-----BEGIN [A-Z ]*PRIVATE KEY[A-Z ]*-----[\s\\rn]+[\w+/-]{8}`),
		regexp.MustCompile(`sk-[\w-]*[^\W_]{10}[\w-]{6,}|sk_(live|test)_[\w-]{16,}`),
		regexp.MustCompile(`gh[opsur]_[^\W_]{30,}`),
		regexp.MustCompile(`github_pat_\w{30,}`),
		regexp.MustCompile(`glpat-[\w-]{20,}`),
		regexp.MustCompile(`AKIA[A-Z0-9]{16}`),
		regexp.MustCompile(`ASIA[A-Z0-9]{16}`),
		regexp.MustCompile(`AIza[\w-]{35}`),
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
		`(?:([\w-]+)["']?\]?\s*(?::\s*\w+\s*=|[:=])|(?:getenv|environ\.get|setdefault|putenv|add_header)` +
			`\(["']([\w-]+)["'],|["']--([\w-]+)["'],[^()]*?\bdefault\s*=)[ \t]*[rb]?["']([^"'\n]{4,})["']`,
	)
	quoted = regexp.MustCompile(`"[^"\n]*"|'[^'\n]*'`)
	pair   = regexp.MustCompile(`(?:^|[^\w])[(\[]\s*["']([\w-]+)["'],\s*b?["']([^"'\n]+)["']\s*[)\]]`)
	login  = regexp.MustCompile(
		`(?i)(?:(?:\b|_)(?:auth|login|cred|credential)s?["']?\s*[:=]\s*[(\[]|(?:\blogin|BasicAuth)\()` +
			`[^,()\n]+,\s*b?["']([^"'\n]+)["']\s*[)\]]`,
	)
	group = regexp.MustCompile(`([\w-]+[sS])["']?\s*[:=]\s*\{([^{}]*)\}`)

	settingName  = regexp.MustCompile(`([\w-]+)["']?[ \t]*[:=][ \t]*`)
	settingValue = regexp.MustCompile(
		`^(?:["']([^"'\n]{4,})["']|([^\s"';&]{4,})(?:[ \t\r]*(?m:$)|[;&]|["']\B|[ \t]+(?:[#;]|\w+=)))`,
	)
	punctuation = regexp.MustCompile(`[[:punct:]\d]`)

	wordBreak  = regexp.MustCompile(`([a-z])([A-Z])|[ .-]`)
	strongName = regexp.MustCompile(`(password|passwd|passphrase|secret|(db|smtp|mail|admin|user|ftp|sql)_?(pass|pwd|pw)` +
		`|(api|access|secret|private|signing|encryption|license|auth)_?key|(api|access|auth|refresh|bearer|bot)_?token)s?` +
		`(_?(\d+|prod|dev|test|live|old|new))?(_|$)`)
	// With one of these endings, a name describes a credential and does not hold it.
	description = regexp.MustCompile(
		`(^|_)(file|filename|path|dir|name|length|len|size|count|id|url|uri|type|field|column|col|header|label|prompt` +
			`|hint|message|msg|error|pattern|regex|format|policy|prefix|suffix|var|env|char|algorithm|at|date)s?$`,
	)
	weakName = regexp.MustCompile(`(^|_)(token|key|auth|authorization|credential|cred|dsn|pass|pwd|cookie)s?(_|$)`)
	dataKey  = regexp.MustCompile(
		`(^|(^|_)(cache|sort|primary|foreign|partition|row|group|object|s3|hash|public|join)_)keys?$`,
	)
	random   = regexp.MustCompile(`^((Bearer|Basic|Token) )?[\w+/=.:-]{16,}$`)
	ordinary = regexp.MustCompile(`^\D*$|^[^A-Za-z]*$|^/|\.[a-z]{2,7}$`)
	template = regexp.MustCompile(
		`^(<.*>|\$?\{.*\}|%\(.*\)s|\$[A-Z_]+|[A-Z]+(_[A-Z]+)+|[x*.]+|(?i:none|null|true|false)` +
			`|.*[:?] |[A-Za-z ]+:|(?i:.*(password|passphrase|secret| key| token)[:?]))$`,
	)
)

// argumentSettings returns the arguments on separate lines, and also "--flag=value" for a flag and the word after it.
func argumentSettings(args []string) []byte {
	lines := slices.Clone(args)
	for i := 1; i < len(args); i++ {
		flag := args[i-1]
		if strings.HasPrefix(flag, "-") && !strings.Contains(flag, "=") && !strings.HasPrefix(args[i], "-") {
			lines = append(lines, flag+"="+args[i])
		}
	}
	return []byte(strings.Join(lines, "\n"))
}

func stem(file string) string { return strings.TrimSuffix(path.Base(file), path.Ext(file)) }

// InFile names the credentials that a file seems to have, without their values. It returns "" if it has none.
func InFile(name string, data []byte) string {
	switch path.Ext(name) {
	case ".py":
		return InSource(data)
	case ".p12", ".pfx", ".jks", ".keystore":
		return "a key"
	}
	word := bytes.TrimSpace(data)
	if len(word) <= maxSettingsBytes && !bytes.ContainsAny(word, " \n\"'") && looksSecret(stem(name), string(word)) {
		return "a key or a password" // The file is named like api_key.txt.
	}
	return inData(data)
}

// InSource is [InFile] for Python code.
func InSource(source []byte) string {
	var names []string
	for _, m := range sourceSetting.FindAllStringSubmatch(string(source), -1) {
		if name := m[1] + m[2] + m[3]; looksSecret(name, m[4]) {
			names = append(names, name)
		}
	}
	for _, literal := range quoted.FindAllString(string(source), -1) {
		names = append(names, secretSettings(literal[1:len(literal)-1])...)
	}
	return describeCredentials(append(names, secretsInContainers(string(source))...), source)
}

// secretsInContainers finds ("password", value), auth=(user, value) and passwords={user: value}.
func secretsInContainers(source string) (names []string) {
	for _, m := range pair.FindAllStringSubmatch(source, -1) {
		// A pair such as ("password", "created_at") lists columns or words.
		if looksSecret(m[1], m[2]) && punctuation.MatchString(strings.ReplaceAll(m[2], "_", "")) {
			names = append(names, m[1])
		}
	}
	for _, m := range login.FindAllStringSubmatch(source, -1) {
		if looksSecret("password", m[1]) {
			names = append(names, "password")
		}
	}
	return append(names, secretGroups(source)...)
}

func secretGroups(source string) (names []string) {
	for _, m := range group.FindAllStringSubmatch(source, -1) {
		for _, entry := range sourceSetting.FindAllStringSubmatch(m[2], -1) {
			if looksSecret(m[1], entry[4]) && !description.MatchString(snakeCase(entry[1])) {
				names = append(names, m[1])
			}
		}
	}
	return names
}

func inData(data []byte) string {
	if len(data) > maxSettingsBytes || !mayNameSecret(data) {
		return describeCredentials(nil, data)
	}
	return describeCredentials(append(secretSettings(string(data)), secretGroups(string(data))...), data)
}

// mayNameSecret is a fast test that every text passes in which strongName or weakName can match.
func mayNameSecret(data []byte) bool {
	text := strings.ToLower(string(data))
	return slices.ContainsFunc([]string{"pass", "pw", "secret", "key", "token", "auth", "cred", "dsn", "cookie"},
		func(word string) bool { return strings.Contains(text, word) })
}

// secretSettings returns the names of the credentials in a text such as JSON, YAML or NAME=VALUE. A value may contain
// further settings, as a connection string does.
func secretSettings(text string) (names []string) {
	const maxValue = 512
	settings := settingName.FindAllStringSubmatchIndex(text, -1)
	onlyWords := isVocabulary(text, settings)
	for _, at := range settings {
		name := text[at[2]:at[3]]
		m := settingValue.FindStringSubmatch(text[at[1]:min(at[1]+maxValue, len(text))])
		if m != nil && looksSecret(name, m[1]+m[2]) && (!onlyWords || punctuation.MatchString(m[1]+m[2])) {
			names = append(names, name)
		}
	}
	return names
}

// isVocabulary reports whether a text is a table of words, given the matches of settingName in it. A configuration of
// that size has a number or a compound name.
func isVocabulary(text string, settings [][]int) bool {
	const minWords = 17
	words := map[string]bool{}
	for _, at := range settings {
		name := text[at[2]:at[3]]
		if punctuation.MatchString(name) {
			return false
		}
		words[name] = true
	}
	return len(words) >= minWords && !strings.ContainsAny(text, "0123456789")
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
	return KeyIn(data)
}

// KeyIn is like [InFile], but looks only for the known formats of keys.
func KeyIn(data []byte) string {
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
	case len(value) < minPassword, description.MatchString(words):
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
