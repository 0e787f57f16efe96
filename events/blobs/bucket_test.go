package blobs

import (
	"errors"
	"strings"
	"testing"
)

func TestUnusableBucketURLsAreRefused(t *testing.T) {
	for at, want := range map[string][]string{
		"s3://company/shardy/backups": {"bucket's root", "prefix=shardy/backups/"},
		"s3://ann:12/hunter2@company": {"cannot have the path"},
		"gs://company":                {"no driver for gs://"},
	} {
		_, err := Open(t.Context(), at, Options{})
		if !errors.Is(err, ErrConfig) {
			t.Fatalf("%s: got %v, want ErrConfig", at, err)
		}
		got := err.Error()
		for _, text := range want {
			if !strings.Contains(got, text) || strings.Contains(got, "hunter2") || strings.Contains(got, "-tags") {
				t.Errorf("%s: got %q, want %q, and neither a password nor a build tag", at, got, text)
			}
		}
	}
}
