package written

import (
	"strconv"
	"strings"
	"time"
)

// Period parses a duration as time.ParseDuration does, or a whole number of days such as 90d.
func Period(text string) (time.Duration, error) {
	days, ok := strings.CutSuffix(text, "d")
	if !ok {
		return time.ParseDuration(text)
	}
	n, err := strconv.ParseUint(days, 10, 15) // More days would be close to the largest duration.
	return time.Duration(n) * 24 * time.Hour, err
}
