package safetext

import (
	"net/url"
	"regexp"
	"strings"
)

// This file hides the passwords and secret parameters of URLs before they are printed or logged. It errs on the
// side of hiding too much, because a malformed URL has no reliable structure.

const (
	mask = "xxxxx"
	// secretName matches the names of query parameters whose values are hidden.
	secretName = `(?i:secret|password|token|key|sig|cred)`
)

var (
	isSecretName    = regexp.MustCompile(secretName).MatchString
	secretParameter = regexp.MustCompile(`([?&][\w.-]*` + secretName + `[\w.-]*=)[^&\s"\\]*`)
	// afterScheme matches a URL in running text, from the end of its scheme to the next space.
	afterScheme = regexp.MustCompile(`://\S*`)
)

// RedactURL hides the secrets of a value that is one URL, with or without a scheme, or a path. If the value has a scheme but
// cannot be parsed, all of it is hidden.
func RedactURL(value string) string {
	value = RedactPasswords(value)
	if !strings.Contains(value, "://") {
		return value
	}
	u, err := url.Parse(value)
	if err != nil {
		return mask
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		u.RawQuery = mask
		return u.String()
	}
	for name := range query {
		if isSecretName(name) {
			query[name] = []string{mask}
		}
	}
	u.RawQuery = query.Encode()
	return u.String()
}

// RedactPasswords hides the passwords of a value that is one URL or a list of them, however malformed. A
// password is taken to extend from the first colon after a scheme to the last "@" before the next
// scheme, so it may contain unescaped reserved characters.
func RedactPasswords(value string) string {
	parts := strings.Split(value, "://")
	for i, part := range parts {
		if colon, at := strings.Index(part, ":"), strings.LastIndex(part, "@"); colon >= 0 && colon < at {
			parts[i] = part[:colon+1] + mask + part[at:]
		}
	}
	return strings.Join(parts, "://")
}

// RedactText hides the secrets of the URLs in a message. It recognises only URLs that have a scheme and
// no spaces.
func RedactText(message string) string {
	if !strings.Contains(message, "://") {
		return message
	}
	return afterScheme.ReplaceAllStringFunc(message, func(rest string) string {
		return secretParameter.ReplaceAllString(RedactPasswords(rest), "${1}"+mask)
	})
}
