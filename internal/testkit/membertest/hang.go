package membertest

import (
	"fmt"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	_ "unsafe" // for go:linkname
)

// neverDone is the channel that clientv3 gives the contexts of its watch streams, and never closes. It
// is made outside of any bubble, so virtual time would stand still while a watch is open. A nil
// channel means the same to a context.
//
//go:linkname neverDone go.etcd.io/etcd/client/v3.valCtxCh
var neverDone chan struct{}

func init() { neverDone = nil }

// stacksOf returns the stacks of the goroutines in a bubble.
func stacksOf(bubble *atomic.Value) []string {
	name, begun := bubble.Load().(string)
	buffer := make([]byte, 8<<20)
	all := strings.SplitAfter(string(buffer[:runtime.Stack(buffer, true)]), "\n\n")
	return slices.DeleteFunc(all, func(stack string) bool { return !begun || !strings.Contains(stack, name) })
}

// The first line of a stack has the state of the goroutine.
var (
	durable = regexp.MustCompile(`^.*\(durable\)`)
	blocked = regexp.MustCompile(`^goroutine \d+ \[(select|chan |sync\.|IO wait)`)
)

// watchForHang ends the process if all goroutines of a bubble stay blocked, and some in a way that stops
// virtual time. It prints the stacks of those. It returns when over is closed.
func watchForHang(test string, bubble *atomic.Value, over <-chan struct{}) {
	for before := []string(nil); ; {
		select {
		case <-over:
			return
		case <-time.After(10 * time.Second):
		}
		now := slices.DeleteFunc(stacksOf(bubble), durable.MatchString)
		works := slices.ContainsFunc(now, func(stack string) bool { return !blocked.MatchString(stack) })
		if len(now) > 0 && !works && slices.Equal(now, before) {
			fmt.Printf("--- FAIL: %s: virtual time stands still, because these goroutines wait for a mutex, a socket or a channel from outside:\n%s", test, strings.Join(now, ""))
			os.Exit(1)
		}
		before = now
	}
}
