package safetext_test

import (
	"strings"
	"testing"

	"github.com/shardy-network/orchestrator/events/safetext"
)

func TestText(t *testing.T) {
	for message, want := range map[string]string{
		"no URL: ann@example.com":                     "no URL: ann@example.com",
		"http://[::1]:7420: ask ann@example.com":      "http://[::1]:7420: ask ann@example.com",
		`Post "http://ann:hunter2@a:1/x": refused`:    `Post "http://ann:xxxxx@a:1/x": refused`,
		"http://a:1,http://ann:hun,t/e@r2@b:2 failed": "http://a:1,http://ann:xxxxx@b:2 failed",
		"open s3://b?Secret_Key=hunter2&region=eu":    "open s3://b?Secret_Key=xxxxx&region=eu",
	} {
		if got := safetext.RedactText(message); got != want {
			t.Errorf("%s: got %s, want %s", message, got, want)
		}
	}
}

func FuzzPasswordIsHidden(f *testing.F) {
	for _, seed := range []string{"", "@", "/?#", ", ", `%zz"`, ":"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, middle string) {
		if strings.Contains(middle, "://") {
			t.Skip("this begins another URL")
		}
		for _, scheme := range []string{"", "http://"} {
			if got, want := safetext.RedactURL(scheme+"ann:a"+middle+"z@host:1"), scheme+"ann:xxxxx@host:1"; got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
	})
}
