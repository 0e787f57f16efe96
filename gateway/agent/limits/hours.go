package limits

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	hoursExample   = `"mon-fri 18:00-08:00, sat-sun"`
	minutesPerDay  = 24 * 60
	minutesPerWeek = 7 * minutesPerDay
)

var dayNames = []string{"sun", "mon", "tue", "wed", "thu", "fri", "sat"}

// A period is a part of the week, in minutes. The week starts on Sunday, and a period may extend into the next one.
type period struct{ start, length int }

// hours is a set of times of the week.
type hours []period

func (h hours) contains(t time.Time) bool {
	minute := int(t.Weekday())*minutesPerDay + t.Hour()*60 + t.Minute()
	return slices.ContainsFunc(h, func(p period) bool { return (minute-p.start+minutesPerWeek)%minutesPerWeek < p.length })
}

// parseHours parses a comma-separated list whose entries have days, times or both. The empty text means always.
func parseHours(text string) (hours, error) {
	if text == "" {
		return hours{{start: 0, length: minutesPerWeek}}, nil
	}
	var all hours
	entries := strings.Split(strings.ToLower(text), ",")
	for i, entry := range entries {
		h, err := parseEntry(strings.Fields(entry))
		// In "sat,sun 10:00-12:00", the writer may or may not mean the times for both days.
		if i > 0 && strings.Contains(entry, ":") && !strings.Contains(entries[i-1], ":") {
			err = errors.New("give each entry its own times, and list whole days last")
		}
		if err != nil {
			return nil, fmt.Errorf("hours %q: %w; for example %s", text, err, hoursExample)
		}
		all = append(all, h...)
	}
	return all, nil
}

func parseEntry(words []string) (h hours, err error) {
	days := "sun-sat"
	times := "00:00-24:00"
	switch {
	case len(words) == 2:
		days = words[0]
		times = words[1]
	case len(words) != 1:
		return nil, errors.New("each entry needs days, times or both")
	case strings.Contains(words[0], ":"):
		times = words[0]
	default:
		days = words[0]
	}
	daily, err := parseTimes(times)
	if err != nil {
		return nil, err
	}
	from, to, isRange := strings.Cut(days, "-")
	if !isRange {
		to = from
	}
	first := slices.Index(dayNames, from)
	last := slices.Index(dayNames, to)
	if first < 0 || last < 0 {
		return nil, fmt.Errorf("%q is not a day or a range of days", days)
	}
	for i := range (last-first+7)%7 + 1 {
		h = append(h, period{start: (first+i)%7*minutesPerDay + daily.start, length: daily.length})
	}
	return h, nil
}

// parseTimes parses a range of times. An end before the start is on the next day.
func parseTimes(text string) (period, error) {
	from, to, _ := strings.Cut(text, "-")
	toMidnight := to == "24:00"
	if toMidnight {
		to = "00:00"
	}
	start, startErr := time.Parse("15:04", from)
	end, endErr := time.Parse("15:04", to)
	if startErr != nil || endErr != nil || start.Equal(end) && !toMidnight {
		return period{}, fmt.Errorf("%q is not a range of two different times", text)
	}
	length := int(end.Sub(start).Minutes())
	if length <= 0 {
		length += minutesPerDay
	}
	return period{start: start.Hour()*60 + start.Minute(), length: length}, nil
}
