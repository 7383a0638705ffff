package shell

import (
	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"
)

// Size formats a number of bytes with decimal units. Values below 10 have one decimal place.
func Size(bytes int64) string {
	return humanize.Bytes(uint64(max(bytes, 0)))
}

// Count formats a number with a noun: "1 key", "2 keys".
func Count[N int | int64 | uint64](n N, noun string) string {
	return english.Plural(int(n), noun, "")
}
