package timetext

import (
	"errors"
	"strconv"
	"time"
)

// ParseSeconds reads a TTL: a number of seconds, or a duration of whole seconds. base is that of strconv.ParseInt.
// etcd reads its flags with base 0, and its arguments with base 10.
func ParseSeconds(text string, base int) (int64, error) {
	seconds, err := strconv.ParseInt(text, base, 64)
	if err == nil {
		return seconds, nil
	}
	if errors.Is(err, strconv.ErrRange) {
		return 0, errors.New("the number is too large")
	}
	d, err := ParseDuration(text)
	if err != nil || d < 0 || d%time.Second != 0 {
		return 0, errors.New("give whole seconds, as a number or as a duration such as 90s, 10m or 7d")
	}
	return int64(d / time.Second), nil
}
