package config

import (
	"cmp"
	"math"
)

// memoryShares are the settings whose defaults are at most a part of the member's memory: 8 means
// an eighth. From 2 GiB on, only that of watches is lowered.
var memoryShares = map[string]int64{
	"cache-bytes":         16,
	"block-cache-bytes":   16,
	"index-bytes":         4,
	"garbage-bytes":       16,
	"answer-budget-bytes": 8,
	"max-pending-bytes":   8,
	"watch-cache-bytes":   32,
	"max-watch-bytes":     4,
}

// FitMemory takes found as the member's memory unless --memory-bytes is set, and lowers the defaults of caches and
// limits to their shares of it. found is 0 if the system does not tell. Settings that were given stay as they are. A
// program that fills a Config itself cannot set exactly a default value, because it counts as not set.
func (c *Config) FitMemory(found int64) {
	c.MemoryBytes = cmp.Or(c.MemoryBytes, found)
	defaults := Default(cmp.Or(c.Program, "holdfast"))
	for name, share := range memoryShares {
		s := c.setting(name)
		if value := s.field.(*int64); !c.given(name) && *value == *defaults.setting(name).field.(*int64) {
			least := s.Min
			if value == &c.AnswerBudgetBytes || value == &c.MaxPendingBytes {
				least = max(least, 2*int64(c.MaxRequestBytes)) // the largest value must still be written and read
			}
			*value = min(*value, max(c.MemoryShare(share), least))
		}
	}
}

// MemoryShare returns the member's memory divided by share, or a huge number if the memory is unknown.
func (c *Config) MemoryShare(share int64) int64 { return cmp.Or(c.MemoryBytes, math.MaxInt64) / share }

// MostMemTableBytes returns the largest size of a memtable of the store, of which there may be six.
func (c *Config) MostMemTableBytes() int64 { return max(min(16*mib, c.MemoryShare(64)), mib) }

// LittleMemory reports whether the member has at most 1 GiB. It then saves memory at the price of CPU time.
func (c *Config) LittleMemory() bool { return c.MemoryShare(1) <= 1024*mib }

// minMemory is the smallest value of --memory-bytes other than 0.
const minMemory = 64 * mib
