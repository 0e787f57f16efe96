// Package safetext makes untrusted or secret text safe to show.
//
//   - A [Limit] is the rule for the short texts that one party publishes and strangers read, such as titles and display
//     names. Such a text is one line of visible characters, so it can neither control a terminal, override the
//     direction of the text around it, nor cover other lines. It may contain markup, which a page must still escape.
//   - [OneLine] escapes any other text for a terminal, [QuoteShell] for a printed command, and [UTF8] for a format that
//     requires that encoding.
//   - [RedactURL] and [RedactText] hide the passwords and secret parameters of URLs.
//
// This package is not offered to other programs, and may change in any release.
package safetext

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// A Limit is the largest number of characters in one kind of text.
type Limit int

// These are the kinds of text.
const (
	DisplayName  Limit = 32
	Title        Limit = 80
	OperatorName Limit = 80
	Description  Limit = 400
)

// maxMarks limits the combining marks on one character. Browsers stack them over the neighbouring lines.
const maxMarks = 4

const ideographicSpace = '\u3000'

// Check returns an error that completes a sentence about the text, unless the text is valid or empty.
func (l Limit) Check(text string) error {
	if !utf8.ValidString(text) {
		return errors.New("must be valid UTF-8")
	}
	if n := utf8.RuneCountInString(text); n > int(l) {
		return fmt.Errorf("must have at most %d characters, but has %d", l, n)
	}
	if strings.Trim(text, " "+string(ideographicSpace)) != text {
		return errors.New("must not begin or end with a space")
	}
	marks := maxMarks // A mark at the beginning would combine with the surrounding text.
	joinable := false
	for _, r := range text {
		// Persian, Indic scripts and emoji need the two joiners. After ASCII, one would only disguise a copied name.
		if joinable && unicode.Is(unicode.Join_Control, r) {
			joinable = false
			continue
		}
		joinable = r > unicode.MaxASCII && r != ideographicSpace
		if !visible(r) {
			return fmt.Errorf("must not contain the control or invisible character %U", r)
		}
		if !unicode.IsMark(r) {
			marks = 0
			continue
		}
		marks++
		if marks > maxMarks {
			return fmt.Errorf("must not begin with a combining mark, or have more than %d in a row", maxMarks)
		}
	}
	return nil
}

// OrEmpty returns the text if it is valid, and otherwise "". It is for readers who cannot refuse a message.
func (l Limit) OrEmpty(text string) string {
	if l.Check(text) != nil {
		return ""
	}
	return text
}

func visible(r rune) bool {
	const blankBraille = '\u2800'
	if r == ideographicSpace {
		return true
	}
	return unicode.IsPrint(r) && r != blankBraille && !unicode.Is(unicode.Other_Default_Ignorable_Code_Point, r)
}

const siteURL Limit = 200

// CheckSite returns an error that completes a sentence about the text, unless it is empty or a URL to which a public
// page may link.
func CheckSite(text string) error {
	if text == "" {
		return nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" || u.User != nil {
		return errors.New("must be a URL such as https://example.org, without a user or password")
	}
	return siteURL.Check(text)
}
