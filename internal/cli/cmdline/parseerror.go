package cmdline

import "holdfast/internal/lib/lazy"

// parseError matches an error of package strconv. Its groups are the quoted input and the reason.
var parseError = lazy.Regexp(`strconv\.\w+: parsing ("(?:[^"\\]|\\.)*"): (invalid syntax|value out of range)`)

// withoutFunctionNames puts the errors of package strconv in a message into plain words. etcdctl's texts have such
// errors, and pipes keep them.
func withoutFunctionNames(message string) string {
	return parseError().ReplaceAllStringFunc(message, func(text string) string {
		parts := parseError().FindStringSubmatch(text)
		if parts[2] == "invalid syntax" {
			return parts[1] + " is not a valid number"
		}
		return parts[1] + " is out of range"
	})
}
