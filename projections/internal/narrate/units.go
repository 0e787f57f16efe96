package narrate

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Thousands formats n with narrow spaces between groups of three digits, for example "12 345".
func Thousands[T int | int32 | int64 | uint | uint32 | uint64](n T) string {
	s := strconv.FormatUint(uint64(max(n, -n)), 10)
	if n > 0 || n == 0 {
		s = strconv.FormatUint(uint64(n), 10)
	}
	var b strings.Builder
	for i, c := range s {
		if i > 0 && (len(s)-i)%3 == 0 {
			b.WriteRune('\u202f')
		}
		b.WriteRune(c)
	}
	if n < 0 {
		return "−" + b.String()
	}
	return b.String()
}

// Size formats n bytes in binary units, for example "1.50 MiB".
func Size(n uint64) string {
	if n < 1024 {
		return Thousands(n) + " B"
	}
	f, units := float64(n), []string{"KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	i := -1
	for f >= 1024 && i < len(units)-1 {
		f /= 1024
		i++
	}
	return ThreeDigits(f) + " " + units[i]
}

// ThreeDigits formats f with two decimals below 10, one below 100, and none from 100 on or if f is
// a whole number.
func ThreeDigits(f float64) string {
	switch {
	case f == math.Trunc(f) && f < 1000, f >= 100:
		return strconv.FormatFloat(f, 'f', 0, 64)
	case f >= 10:
		return strconv.FormatFloat(f, 'f', 1, 64)
	}
	return strconv.FormatFloat(f, 'f', 2, 64)
}

// GFLOPS formats a speed that is given in MFLOPS.
func GFLOPS(mflops uint64) string { return ThreeDigits(float64(mflops)/1000) + " GFLOPS" }

// Duration formats d in at most two units: "850 µs", "12 ms", "3.2 s", "4 min 10 s", "2 d 4 h".
func Duration(d time.Duration) string {
	if d < 0 {
		return "−" + Duration(-max(d, -math.MaxInt64))
	}
	switch {
	case d == 0:
		return "0 s"
	case d < time.Millisecond:
		return strconv.FormatInt(d.Microseconds(), 10) + " µs"
	case d < time.Second:
		return strconv.FormatInt(d.Milliseconds(), 10) + " ms"
	case d < 10*time.Second:
		return strconv.FormatFloat(d.Seconds(), 'f', 1, 64) + " s"
	case d < time.Minute:
		return strconv.FormatInt(int64(d.Seconds()), 10) + " s"
	case d < time.Hour:
		return twoUnits(int64(d/time.Minute), "min", int64(d%time.Minute/time.Second), "s")
	case d < 24*time.Hour:
		return twoUnits(int64(d/time.Hour), "h", int64(d%time.Hour/time.Minute), "min")
	}
	return twoUnits(int64(d/(24*time.Hour)), "d", int64(d%(24*time.Hour)/time.Hour), "h")
}

func twoUnits(a int64, unitA string, b int64, unitB string) string {
	if b == 0 {
		return fmt.Sprintf("%d %s", a, unitA)
	}
	return fmt.Sprintf("%d %s %d %s", a, unitA, b, unitB)
}
