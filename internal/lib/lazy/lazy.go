// Package lazy makes values at their first use. The initializers of all packages run at each start of the program, and
// a short command needs few of their values.
package lazy

import (
	"regexp"
	"sync"
)

// Regexp is regexp.MustCompile for a variable of a package. The rule lazy-patterns of internal/testkit/lint finds a
// mistake in a pattern that is written as one literal.
func Regexp(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
