// Package sizetext reads the sizes of all settings and flags, so that they accept the same units.
package sizetext

import (
	"strconv"

	"github.com/dustin/go-humanize"

	"holdfast/internal/lib/lazy"
)

// sizeWithUnit has no comma, which may be a decimal point, and no small m, which means a thousandth in Kubernetes.
var sizeWithUnit = lazy.Regexp(`^\s*([+-]?)(\d+(?:\.\d+)?)\s*((?i:[kmgt]i?b|b)|[kKMGT]i?)$`)

// Parse reads a number of bytes, with or without a unit. 8GB and 8G are decimal, and 8GiB and 8Gi binary.
func Parse(text string) (int64, error) {
	match := sizeWithUnit().FindStringSubmatch(text)
	if match == nil {
		return strconv.ParseInt(text, 0, 64)
	}
	size, err := humanize.ParseBigBytes(match[2] + match[3])
	if err != nil || !size.IsInt64() || size.Int64() > 1<<62 {
		return 0, strconv.ErrRange
	}
	if match[1] == "-" {
		return -size.Int64(), nil
	}
	return size.Int64(), nil
}
