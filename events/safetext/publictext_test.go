package safetext

import (
	"strings"
	"testing"
	"unicode"
)

func TestCheck(t *testing.T) {
	for _, text := range []string{
		"", "Ada L.", "<b>&", "נועה", "हिन्दी", "🦊", strings.Repeat("字", 32),
		"علی\u200cرضا", "山田\u3000太郎", "👩\u200d🔬", "🏳\ufe0f\u200d🌈",
	} {
		if err := DisplayName.Check(text); err != nil {
			t.Errorf("%q %v", text, err)
		}
	}
	for _, text := range []string{
		" a", "a ", "a\nb", "\x1b[2J", "\u009b2J", "a\u202eb", "a\u2067b", "a\u200bb", "a\u2028b", "\u3164", "\u2800",
		"\xff", "\u0301a", "a" + strings.Repeat("\u0301", 5), strings.Repeat("a", 33),
		"\u200d", "A\u200dda", "字\u200c\u200c字", "\u3000", "字\u3000", "é" + strings.Repeat("\u0301\u200d", 5),
	} {
		if DisplayName.Check(text) == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestCheckSite(t *testing.T) {
	for text, valid := range map[string]bool{
		"": true, "https://example.org/lab?a=b": true,
		"example.org": false, "javascript://example.org": false, "https://": false, "https://a:b@example.org": false,
	} {
		if err := CheckSite(text); (err == nil) != valid {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

func FuzzOrEmpty(f *testing.F) {
	f.Add("Ada")
	f.Add("a\u202e\x1b")
	f.Fuzz(func(t *testing.T, text string) {
		for _, r := range Title.OrEmpty(text) {
			if unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) && !unicode.Is(unicode.Join_Control, r) {
				t.Fatalf("%q is shown with %U", text, r)
			}
		}
	})
}
