package month

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"
	"testing/synctest"
	"time"
)

// measure adds the figures of a day. earlier is the state of lookBack ago.
func (c *cluster) measure(all *figures, earlier state) {
	time.Sleep(3 * tick) // for the work that the last writes have caused
	c.measureFiles(all)
	c.measureCommands(all, earlier)
	c.measureProcess(all) // comes last, so that each day includes what the commands set up once
}

func (c *cluster) measureProcess(all *figures) {
	size := len(c.endpoints)
	runtime.GC()
	runtime.GC() // the second collection empties the pools
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	if *profiles != "" {
		file, err := os.Create(filepath.Join(*profiles, time.Now().UTC().Format("day-002.prof")))
		c.must(err)
		c.must(errors.Join(pprof.WriteHeapProfile(file), file.Close()))
	}
	all.add(figure{name: "heap, kB", slack: 4000 * size}, int(memory.HeapAlloc/1000))
	all.add(figure{name: "goroutines", slack: 5 * size}, runtime.NumGoroutine())
	descriptors, err := os.ReadDir("/proc/self/fd")
	c.must(err)
	all.add(figure{name: "descriptors", slack: 30 * size}, len(descriptors))
	all.add(figure{name: "metric series", slack: 5}, len(c.metrics(c.endpoints[0])))
}

func (c *cluster) measureFiles(all *figures) {
	// The oldest state that is kept needs the full copy before it, so files stay for up to two more days.
	for _, place := range []struct {
		name, pattern string
		fills         int
	}{
		{"data directory", "m0/[^r]*", 0},
		{"record", "m0/record", math.MaxInt}, // it is limited by size, which this load does not reach
		{"archive", "archive", archiveDays + 2},
		{"backups", "backups", backupDays + 2},
		{"audit", "m0-audit*", math.MaxInt},
	} {
		files, bytes := c.usage(place.pattern)
		count := figure{name: place.name + ", files", slack: 20, fills: place.fills}
		if place.name == "archive" {
			// Its files vary by 6 % from day to day, with the moments at which it merges and removes them.
			count.share = 0.06
		}
		all.add(count, files)
		all.add(figure{name: place.name + ", kB", slack: 4000, fills: place.fills}, bytes/1000)
	}
}

// usage counts the files in and below the paths that match a pattern. No member removes a file meanwhile, because all
// wait for a later time.
func (c *cluster) usage(pattern string) (files, bytes int) {
	synctest.Wait()
	roots, err := filepath.Glob(c.path(pattern))
	c.must(err)
	for _, root := range roots {
		c.must(filepath.Walk(root, func(_ string, info fs.FileInfo, err error) error {
			if err == nil && !info.IsDir() {
				files++
				bytes += int(info.Size())
			}
			return err
		}))
	}
	if files == 0 {
		c.t.Fatalf("there are no files in %s", pattern)
	}
	return files, bytes
}

// measureCommands measures how much each command and the members read from files for it.
func (c *cluster) measureCommands(all *figures, earlier state) {
	expect := func(want string, args ...string) func() {
		return func() {
			if got := c.ask(args...); !strings.Contains(got, want) {
				c.t.Errorf("%v prints %q, without %q", args, got, want)
			}
		}
	}
	for _, command := range []struct {
		name  string
		fills int
		run   func()
	}{
		{"status", 0, func() { c.status() }},
		{"get --prefix", 0, expect(clockKey, "get", "/", "--prefix")},
		{"get --at", 0, expect(earlier.clock, "get", clockKey, earlier.flag())},
		{"history --since", 0, expect(earlier.clock, "history", clockKey, "--since=4h", "--limit=0", "--value")},
		{"ls", 0, expect("jobs", "ls", ledgerPrefix)},
		{"du", 0, expect("jobs", "du", ledgerPrefix)},
		{"top", 0, expect(ledgerPrefix, "top")},
		{"events --since", 0, expect("backup", "events", "--since=2h")},
		{"audit --since", 0, expect(clockKey, "audit", "--since=10m")},
		{"backup", backupDays + 2, c.backUp},
		{"restore of backups", backupDays + 2, func() { c.restore("backups") }},
		{"restore", 0, func() { c.restore("archive") }},
		{"restore --at", 0, func() { c.restore("archive", earlier.flag()) }},
	} {
		callsBefore, bytesBefore := c.reads()
		command.run()
		calls, bytes := c.reads()
		// The slack allows for the newest files, whose number and size vary with merges and rotations.
		all.add(figure{name: command.name + ", reads", slack: 250, share: 0.25, fills: command.fills},
			calls-callsBefore)
		all.add(figure{name: command.name + ", kB read", slack: 1000, share: 0.25, fills: command.fills},
			(bytes-bytesBefore)/1000)
	}
}

const ioCounters = "/proc/self/io"

// reads returns how often and how much the process has read. That is only files, because its network is in memory.
func (c *cluster) reads() (calls, bytes int) {
	synctest.Wait()
	text, err := os.ReadFile(ioCounters)
	c.must(err)
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d", &bytes, new(int), &calls)
	c.must(err)
	return calls, bytes
}
