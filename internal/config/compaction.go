package config

import (
	"strconv"
	"time"

	"holdfast/internal/lib/timetext"
)

// The limits for a period in --auto-compaction-retention. With a shorter period, a watcher that reconnects would find
// its events compacted. A client can still request a compaction of newer revisions.
const (
	minRetention = 100 * time.Millisecond
	maxRetention = 100_000 * time.Hour
)

// Compaction returns what automatic compaction keeps: the history of a period, and a number of
// revisions. Each is 0 if it is not set.
func (c *Config) Compaction() (period time.Duration, revisions int64) {
	period, revisions, _ = c.decodeRetention()
	return period, max(revisions, c.AutoCompactionRetentionRevisions)
}

// RetentionUnset reports whether the operator has left it to Holdfast when to compact. Under the name etcd, no setting
// means never, as an explicit 0 does.
func (c *Config) RetentionUnset() bool {
	given := c.given("auto-compaction-retention") || c.given("auto-compaction-retention-revisions")
	filled := c.AutoCompactionRetention != "0" || c.AutoCompactionRetentionRevisions != 0 // by a program
	return !c.AsEtcd() && !given && !filled
}

// decodeRetention reads --auto-compaction-retention as --auto-compaction-mode defines it. The
// complaint is a clause that continues after "but".
func (c *Config) decodeRetention() (period time.Duration, revisions int64, complaint string) {
	number, err := strconv.ParseInt(c.AutoCompactionRetention, 10, 64)
	isNumber := err == nil && number >= 0
	if c.AutoCompactionMode == "revision" {
		if !isNumber {
			return 0, 0, "with --auto-compaction-mode=revision it must be a number of revisions such as 1000"
		}
		return 0, number, ""
	}
	if isNumber {
		if number > int64(maxRetention/time.Hour) {
			return 0, 0, "a number without a unit means hours, at most 100000; for a number of revisions set --auto-compaction-mode=revision"
		}
		return time.Duration(number) * time.Hour, 0, ""
	}
	period, err = timetext.ParseDuration(c.AutoCompactionRetention)
	if err != nil || period != 0 && (period < minRetention || period > maxRetention) {
		return 0, 0, "must be 0, a number of hours, or a duration such as 5m from 100ms to 100000h"
	}
	return period, 0, ""
}

func checkRetention(c *Config) string {
	_, _, complaint := c.decodeRetention()
	return complaint
}

func (c *Config) checkCompaction() error {
	if c.AutoCompactionMode == "revision" && c.AutoCompactionRetentionRevisions > 0 {
		return valueError("--auto-compaction-retention-revisions is %d, but --auto-compaction-mode is revision, whose number is --auto-compaction-retention; "+
			"use periodic to keep by time and by number at once", c.AutoCompactionRetentionRevisions)
	}
	return nil
}
