package tenants

import (
	"cmp"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/shardy-network/orchestrator/actors/tenant"
	"github.com/shardy-network/orchestrator/gateway/written"
	eventv1 "github.com/shardy-network/orchestrator/proto/shardy/event/v1"
	operatorv1 "github.com/shardy-network/orchestrator/proto/shardy/operator/v1"
)

// This file holds the text forms that the CLI and the dashboard share.

// A Setting is a field of TenantSettings as people read and write it.
type Setting struct {
	Field string // in TenantSettings
	Flag  string
	Help  string
	// Format returns the value in a form that Parse accepts, or "" if it is absent.
	Format func(*eventv1.TenantSettings) string
	// Parse sets the field. Its error says which values are accepted.
	Parse func(s *eventv1.TenantSettings, text string) error
}

// Settings lists all settings.
var Settings = []Setting{
	setting("weight", "weight", "share of the workers relative to other tenants, from 1 to 1000",
		func(s *eventv1.TenantSettings) **uint32 { return &s.Weight }, parseWeight, func(n uint32) string { return fmt.Sprint(n) }),
	quota("max_stored_bytes", "most bytes of stored content, for example 500MB or 2GiB", byteUnits,
		func(s *eventv1.TenantSettings) **uint64 { return &s.MaxStoredBytes }),
	quota("max_open_jobs", "most jobs that may be open at once", nil,
		func(s *eventv1.TenantSettings) **uint64 { return &s.MaxOpenJobs }),
	quota("max_fuel_per_day", "most fuel per UTC day, for example 5e12", nil,
		func(s *eventv1.TenantSettings) **uint64 { return &s.MaxFuelPerDay }),
	setting("pool", "pool", "pool to which the tenant's work is restricted, or * for no restriction",
		func(s *eventv1.TenantSettings) **string { return &s.Pool }, parsePool, func(name string) string { return cmp.Or(name, "*") }),
	setting("retention_ms", "retention", "how long the content of finished work is kept, for example 12h or 30d, or 0 for the deployment's period",
		func(s *eventv1.TenantSettings) **uint64 { return &s.RetentionMs }, parseRetention, formatRetention),
}

func setting[T any](field, flag, help string, at func(*eventv1.TenantSettings) **T, parse func(string) (T, error), format func(T) string) Setting {
	return Setting{
		Field: field, Flag: flag, Help: help,
		Format: func(s *eventv1.TenantSettings) string {
			if s == nil || *at(s) == nil {
				return ""
			}
			return format(**at(s))
		},
		Parse: func(s *eventv1.TenantSettings, text string) error {
			value, err := parse(strings.TrimSpace(text))
			if err != nil {
				return fmt.Errorf("%.64q: %w", text, err)
			}
			*at(s) = &value
			return nil
		},
	}
}

const unlimited = "unlimited"

// quota refuses 0, which some people read as "nothing" and others as "no limit".
func quota(field, help string, units map[string]int64, at func(*eventv1.TenantSettings) **uint64) Setting {
	parse := func(text string) (uint64, error) {
		if n, ok := parseAmount(text, units); ok && n > 0 || text == unlimited {
			return n, nil
		}
		return 0, fmt.Errorf("want a whole number of at least 1 (%s), or %s", help, unlimited)
	}
	return setting(field, strings.ReplaceAll(field, "_", "-"), help+", or "+unlimited, at, parse, func(n uint64) string {
		if n == 0 {
			return unlimited
		}
		return strconv.FormatUint(n, 10)
	})
}

var (
	byteUnits = map[string]int64{
		"B": 1, "kB": 1e3, "KB": 1e3, "MB": 1e6, "GB": 1e9, "TB": 1e12, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "TiB": 1 << 40,
	}
	// scaled matches a number with an exponent or a unit. The exponent is short, so that the expansion is too.
	scaled = regexp.MustCompile(`^(\d{1,20}(?:\.\d{1,2})?)(?:([eE]\d{1,2})| ?([A-Za-z]+))$`)
)

// parseAmount parses a whole number, which may have an exponent or one of the units. A fraction of a byte is dropped.
func parseAmount(text string, units map[string]int64) (uint64, bool) {
	m := scaled.FindStringSubmatch(text)
	if m == nil {
		plain, err := written.Whole(text)
		n, syntax := strconv.ParseUint(plain, 10, 64)
		if err != nil || syntax != nil {
			return 0, false
		}
		return n, true
	}
	r, _ := new(big.Rat).SetString(m[1] + m[2]) // The pattern admits only valid numbers.
	if unit, known := units[m[3]]; known {
		r.Mul(r, big.NewRat(unit, 1))
	} else if m[3] != "" || !r.IsInt() {
		return 0, false
	}
	n := new(big.Int).Quo(r.Num(), r.Denom())
	return n.Uint64(), n.IsUint64()
}

func parseWeight(text string) (uint32, error) {
	if n, ok := parseAmount(text, nil); ok && n >= 1 && n <= tenant.MaxWeight {
		return uint32(n), nil
	}
	return 0, fmt.Errorf("want a whole number from 1 to %d", tenant.MaxWeight)
}

// parsePool refuses the empty text, so that an unset shell variable cannot lift a restriction.
func parsePool(text string) (string, error) {
	switch text {
	case "":
		return "", errors.New("want the name of a pool, or * for no restriction")
	case "*":
		return "", nil
	}
	return text, nil
}

const dayMs = dayUs / 1000

func parseRetention(text string) (ms uint64, err error) {
	if d, err := time.ParseDuration(text); err == nil && (d == 0 || d >= time.Millisecond) {
		return uint64(d.Milliseconds()), nil
	}
	if n, ok := parseAmount(text, map[string]int64{"d": dayMs}); ok && strings.HasSuffix(text, "d") && n <= uint64(tenant.MaxRetention.Milliseconds()) {
		return n, nil
	}
	return 0, errors.New("want a duration of at most 100 years with a unit, for example 12h or 30d, or 0 for the deployment's period")
}

func formatRetention(ms uint64) string {
	switch {
	case ms == 0:
		return "0"
	case ms%uint64(dayMs) == 0 && ms <= uint64(tenant.MaxRetention.Milliseconds()):
		return fmt.Sprintf("%dd", ms/uint64(dayMs))
	}
	return (time.Duration(ms) * time.Millisecond).String()
}

// WriteCSV writes a usage report with a heading. The rows of a total have the period in the columns from and to, and
// those of a day have that day in both.
func WriteCSV(w io.Writer, report *operatorv1.GetUsageResponse) error {
	out := csv.NewWriter(w)
	records := [][]string{{
		"tenant", "from", "to", "jobs_submitted", "jobs_verified", "jobs_dead_lettered", "jobs_cancelled", "chunks_reused",
		"verified_fuel", "failed_fuel", "replica_fuel", "bytes_in", "bytes_out", "stored_bytes_now",
	}}
	for _, u := range report.Usage {
		record := []string{textCell(u.Tenant), dayCell(cmp.Or(u.Day, report.From)), dayCell(cmp.Or(u.Day, report.To))}
		for _, n := range []uint64{
			u.JobsSubmitted, u.JobsVerified, u.JobsDeadLettered, u.JobsCancelled, u.ChunksReused,
			u.VerifiedFuel, u.FailedFuel, u.ReplicaFuel, u.BytesIn, u.BytesOut, u.StoredBytesNow,
		} {
			record = append(record, strconv.FormatUint(n, 10))
		}
		records = append(records, record)
	}
	return out.WriteAll(records)
}

// textCell puts an apostrophe before a name that a spreadsheet would take for a formula or a number, such as "-a1" or
// "007". No tenant's name contains one.
func textCell(name string) string {
	if name != "" && name[0] >= 'a' && name[0] <= 'z' {
		return name
	}
	return "'" + name
}

func dayCell(day string) string {
	if _, err := ParseDay(day); err != nil {
		return textCell(day)
	}
	return day
}
