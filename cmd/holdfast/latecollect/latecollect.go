// Package latecollect postpones a program's first garbage collection until the heap has 16 MiB, where Go collects at
// 4 MiB. The initializers of the program holdfast allocate nearly that much, and little of it is garbage. So a short
// command would collect once or twice for nothing.
//
// Use: import it from package main. It needs only the standard library's basic packages, so it is initialized before
// most others. It does nothing if the environment has GOGC.
package latecollect

import (
	"os"
	"runtime"
	"runtime/debug"
	"sync"
)

// startPercent is GOGC until the first collection. Go scales the size of the heap at that collection with it.
const startPercent = 400

// End restores Go's usual GOGC. The first collection calls it. A program that sets GOGC itself must call it before.
var End = func() {}

func init() {
	if os.Getenv("GOGC") != "" {
		return
	}
	usual := debug.SetGCPercent(startPercent)
	End = sync.OnceFunc(func() { debug.SetGCPercent(usual) })
	runtime.AddCleanup(new(*int), func(end func()) { end() }, End) // the first collection finds this unreachable
}
