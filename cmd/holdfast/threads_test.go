package main

import (
	"runtime"
	"testing"
)

// While any member needs it, there is one more thread. That applies only to machines with two or
// three processors and without GOMAXPROCS in the environment.
func TestMoreThreads(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	usual := runtime.GOMAXPROCS(0)
	defer runtime.SetDefaultGOMAXPROCS()
	t.Setenv("GOMAXPROCS", "")
	for n, want := range map[int]int{1: 1, 2: 3, 3: 4, 4: 4, 8: 8} {
		runtime.GOMAXPROCS(n)
		first, second := addThread(), addThread()
		first()
		if got := runtime.GOMAXPROCS(0); got != want {
			t.Errorf("%d threads became %d, want %d", n, got, want)
		}
		after := n
		if want != n {
			after = usual
		}
		if second(); runtime.GOMAXPROCS(0) != after {
			t.Errorf("afterwards there are %d threads, not %d", runtime.GOMAXPROCS(0), after)
		}
	}
	t.Setenv("GOMAXPROCS", "2")
	runtime.GOMAXPROCS(2)
	end := addThread()
	if got := runtime.GOMAXPROCS(0); got != 2 {
		t.Errorf("two threads that somebody wanted became %d", got)
	}
	if end(); runtime.GOMAXPROCS(0) != 2 {
		t.Errorf("and afterwards %d", runtime.GOMAXPROCS(0))
	}
}
