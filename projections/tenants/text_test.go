package tenants_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/shardy-network/orchestrator/projections/tenants"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// settingTexts lists a flag, a text, and its canonical form, which is empty if the text is refused.
var settingTexts = [][3]string{
	{"weight", "010", "10"},
	{"weight", "0", ""},
	{"weight", "1001", ""},
	{"max-stored-bytes", "1.5 GiB", "1610612736"},
	{"max-stored-bytes", "2GB", "2000000000"},
	{"max-stored-bytes", "unlimited", "unlimited"},
	{"max-stored-bytes", "2G", ""},
	{"max-stored-bytes", "1,5GB", ""},
	{"max-stored-bytes", "1.000GB", ""},
	{"max-stored-bytes", "99999999TiB", ""},
	{"max-open-jobs", "0", ""},
	{"max-open-jobs", "-1", ""},
	{"max-open-jobs", "1MB", ""},
	{"max-open-jobs", "1.000", ""},
	{"max-open-jobs", "", ""},
	{"max-fuel-per-day", "1.5e12", "1500000000000"},
	{"max-fuel-per-day", "1.55e1", ""},
	{"max-fuel-per-day", "1e99", ""},
	{"pool", "*", "*"},
	{"pool", "rack", "rack"},
	{"pool", "", ""},
	{"retention", "720h", "30d"},
	{"retention", "0.5d", "12h0m0s"},
	{"retention", "0", "0"},
	{"retention", "30", ""},
	{"retention", "-1h", ""},
	{"retention", "1us", ""},
}

func TestSettingsAsText(t *testing.T) {
	for _, c := range settingTexts {
		for _, s := range tenants.Settings {
			if got := new(eventv1.TenantSettings); s.Flag == c[0] {
				if err := s.Parse(got, c[1]); s.Format(got) != c[2] || (err != nil) != (c[2] == "") {
					t.Errorf("%s %q: got %q (%v), want %q", c[0], c[1], s.Format(got), err, c[2])
				}
			}
		}
	}
	if n := new(eventv1.TenantSettings).ProtoReflect().Descriptor().Fields().Len(); n != len(tenants.Settings) {
		t.Errorf("%d of %d settings have a text form", len(tenants.Settings), n)
	}
}

func FuzzSettingsAsText(f *testing.F) {
	for _, c := range settingTexts {
		f.Add(c[1])
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, s := range tenants.Settings {
			first, again := new(eventv1.TenantSettings), new(eventv1.TenantSettings)
			if s.Parse(first, text) != nil {
				continue
			}
			if err := s.Parse(again, s.Format(first)); err != nil || !proto.Equal(first, again) {
				t.Errorf("%s %q is %v, but its text form is %v (%v)", s.Flag, text, first, again, err)
			}
		}
	})
}

func TestCSVKeepsNamesAsText(t *testing.T) {
	var text strings.Builder
	err := tenants.WriteCSV(&text, &operatorv1.GetUsageResponse{From: "2026-01-01", To: "2026-01-31", Usage: []*operatorv1.Usage{
		{Tenant: "-a1", Day: "2026-01-02", JobsSubmitted: 1}, {Tenant: "007", StoredBytesNow: 2}, {Tenant: "acme"},
	}})
	_, rows, _ := strings.Cut(text.String(), "\n")
	want := "'-a1,2026-01-02,2026-01-02,1,0,0,0,0,0,0,0,0,0,0\n'007,2026-01-01,2026-01-31,0,0,0,0,0,0,0,0,0,0,2\nacme,2026-01-01,2026-01-31,0,0,0,0,0,0,0,0,0,0,0\n"
	if err != nil || rows != want {
		t.Errorf("got %q (%v), want %q", rows, err, want)
	}
}
