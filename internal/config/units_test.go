package config

import (
	"testing"
	"time"
)

// Sizes and durations take the usual units. A text with two possible meanings is refused.
func TestUnits(t *testing.T) {
	const refused, day = -7, int64(24 * time.Hour)
	for kind, cases := range map[Kind]map[string]int64{
		Bytes: {
			"8GB": 8e9, "8G": 8e9, "8 gb": 8e9, "8GiB": 8 << 30, "8Gi": 8 << 30, "1.5MiB": 3 << 19, "4.1GB": 41e8,
			"0x1B": 27, "010": 8, "010KiB": 10 << 10, "-1": -1, "-1 KiB": -1024, "12B": 12,
			"1,5GB": refused, "100m": refused, "1.5": refused, "GB": refused, "9999999TiB": refused,
		},
		Duration: {
			"90d": 90 * day, "1w12h": 15 * day / 2, "2 days": 2 * day, "0": 0, "-1s": -1e9, "1.5ms": 15e5,
			"1M": refused, "90": refused, "": refused, "99999d": refused, "1d ago": refused,
		},
	} {
		for text, want := range cases {
			got, complaint := Setting{Kind: kind}.decodeNumber(text)
			if complaint != "" {
				got = refused
			}
			if got != want {
				t.Errorf("%q is %d, want %d", text, got, want)
			}
		}
	}
}
