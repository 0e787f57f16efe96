package dashboard

import (
	"math"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/shardy-network/orchestrator/events/phrase"
)

func TestFormatting(t *testing.T) {
	t.Parallel()
	for got, want := range map[string]string{
		formatCount(0): "0", formatCount(1234567): "1\u202f234\u202f567", formatCount(-1234): "−1\u202f234", formatCount(int64(math.MinInt64)): "−9\u202f223\u202f372\u202f036\u202f854\u202f775\u202f808",
		formatCount(uint64(math.MaxUint64)): "18\u202f446\u202f744\u202f073\u202f709\u202f551\u202f615",
		formatBytes(0):                      "0 B", formatBytes(1023): "1\u202f023 B", formatBytes(1536): "1.50 KiB", formatBytes(10 << 20): "10 MiB", formatBytes(math.MaxUint64): "16 EiB",
		formatRate(0): "0", formatRate(math.NaN()): "0", formatRate(0.25): "0.25", formatRate(66.44): "66.4", formatRate(12345.6): "12\u202f346",
		formatGFLOPS(61_000): "61 GFLOPS", formatGFLOPS(250): "0.25 GFLOPS",
		formatDuration(0): "0 s", formatDuration(850 * time.Microsecond): "850 µs", formatDuration(12 * time.Millisecond): "12 ms", formatDuration(3200 * time.Millisecond): "3.2 s",
		formatDuration(250 * time.Second): "4 min 10 s", formatDuration(3 * time.Hour): "3 h", formatDuration(52 * time.Hour): "2 d 4 h", formatDuration(-time.Second): "−1.0 s",
		identifierWords("ACK_TIMEOUT"): "ack timeout", capitalize("élan"): "Élan", capitalize(""): "", capitalize("\u0301x"): "\u0301x", enumWords("ROLE_UNSPECIFIED", "ROLE_"): "", enumWords("ROLE_BIG_BOSS", "ROLE_"): "big boss",
		shortID("01k9x2"): "01k9x2", shortID("01k9x2aaaaaaaaaaaaaaaaabcd"): "01k9x2aa…abcd",
		sanitize("a\x1b[31mred"): "a␛[31mred", sanitize("evil\u202egpj.exe"): "evil[U+202E]gpj.exe", sanitize("a\x00b\x7f"): "a␀b␡", sanitize("a\xffb"): "a\uFFFDb",
		phrase.Clip("abcdef", 4): "abc…", phrase.Clip("ab", 4): "ab", phrase.Clip("ééééé", 4): "ééé…",
	} {
		if got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
	now := time.Now()
	for d, want := range map[time.Duration]string{0: "now", 5 * time.Second: "5 s ago", 3 * time.Minute: "3 min ago", 30 * time.Hour: "30 h ago", 72 * time.Hour: "3 d ago", -2 * time.Hour: "in 2 h"} {
		if got := formatRelative(now.Add(-d), now); got != want {
			t.Errorf("%v: %q, want %q", d, got, want)
		}
	}
}

func TestSanitizeRemovesInvisibleCharacters(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.OneOf(rapid.String(), rapid.StringOf(rapid.RuneFrom(nil, unicode.Cc, unicode.Cf)), rapid.Map(rapid.SliceOf(rapid.Byte()), func(b []byte) string { return string(b) })).Draw(t, "text")
		got := sanitize(s)
		if !utf8.ValidString(got) || sanitize(got) != got {
			t.Fatalf("sanitize(%q) = %q, which is invalid UTF-8 or changes when sanitised again", s, got)
		}
		for _, r := range got {
			if unicode.IsControl(r) || unicode.Is(unicode.Cf, r) {
				t.Fatalf("sanitize(%q) lets %U through", s, r)
			}
		}
		n := rapid.IntRange(1, 40).Draw(t, "most")
		if c := phrase.Clip(s, n); len(s) > n && utf8.RuneCountInString(c) > n {
			t.Fatalf("clip(%q, %d) = %q", s, n, c)
		}
	})
}

func TestRoundAxisMax(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		v := rapid.Float64Range(0, 1e9).Draw(t, "v")
		top := roundAxisMax(v)
		if top < v || v > 1 && top > 2*v {
			t.Fatalf("niceTop(%v) = %v", v, top)
		}
	})
}

var token = regexp.MustCompile(`--([a-z-]+): (#[0-9a-f]{6});`)

// colours extracts the colour variables from a section of the style sheet.
func colours(css string) map[string]string {
	out := map[string]string{}
	for _, m := range token.FindAllStringSubmatch(css, -1) {
		out[m[1]] = m[2]
	}
	return out
}

func luminance(t *testing.T, hex string) float64 {
	n, err := strconv.ParseUint(strings.TrimPrefix(hex, "#"), 16, 32)
	if err != nil || len(hex) != 7 {
		t.Fatalf("colour %q: %v", hex, err)
	}
	part := func(v uint64) float64 {
		c := float64(v&255) / 255
		if c <= 0.04045 {
			return c / 12.92
		}
		return math.Pow((c+0.055)/1.055, 2.4)
	}
	return 0.2126*part(n>>16) + 0.7152*part(n>>8) + 0.0722*part(n)
}

// TestContrast checks that every text and background pair meets the WCAG 2.2 AA contrast ratio of
// 4.5 to 1 in both themes. It also checks that the dark theme is the same whether the user or the
// system selects it.
func TestContrast(t *testing.T) {
	t.Parallel()
	css, err := os.ReadFile("static/app.css")
	if err != nil {
		t.Fatal(err)
	}
	light, rest, ok := strings.Cut(string(css), "@media (prefers-color-scheme: dark)")
	if !ok {
		t.Fatal("no dark theme")
	}
	system, chosen, ok := strings.Cut(rest, `:root[data-theme="dark"]`)
	if !ok {
		t.Fatal("no user-selected dark theme")
	}
	chosen, _, _ = strings.Cut(chosen, "}")
	for name, theme := range map[string]map[string]string{"light": colours(light), "system dark": colours(system), "user-selected dark": colours(chosen)} {
		for _, pair := range [][2]string{
			{"text", "bg"},
			{"text", "panel"},
			{"text", "sunk"},
			{"muted", "bg"},
			{"muted", "panel"},
			{"muted", "sunk"},
			{"accent", "bg"},
			{"accent", "panel"},
			{"accent", "accent-soft"},
			{"on-accent", "accent"},
			{"verified", "verified-soft"},
			{"mismatch", "mismatch-soft"},
			{"dead", "dead-soft"},
			{"dead", "bg"},
			{"panel", "dead"},
			{"waiting", "waiting-soft"},
			{"running", "running-soft"},
		} {
			a, b := luminance(t, theme[pair[0]]), luminance(t, theme[pair[1]])
			if ratio := (max(a, b) + 0.05) / (min(a, b) + 0.05); ratio < 4.5 {
				t.Errorf("%s: %s on %s is %.2f to 1", name, pair[0], pair[1], ratio)
			}
		}
		for _, part := range []string{"line-strong", "chart-verified"} {
			a, b := luminance(t, theme[part]), luminance(t, theme["panel"])
			if ratio := (max(a, b) + 0.05) / (min(a, b) + 0.05); ratio < 3 {
				t.Errorf("%s: %s on a panel is %.2f to 1", name, part, ratio)
			}
		}
	}
	if a, b := colours(system), colours(chosen); len(a) != len(b) {
		t.Errorf("the system dark theme has %d colours, the user-selected one %d", len(a), len(b))
	} else {
		for k, v := range a {
			if b[k] != v {
				t.Errorf("--%s is %s in the system dark theme, %s in the user-selected one", k, v, b[k])
			}
		}
	}
}
