package memnet

import (
	"context"
	"fmt"
	"net"
	"os"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// TestHost is the name of the host that Listen and Dialer use.
const TestHost = "test"

// networks has the *Network of each test that runs in Virtual, by its testing.TB.
var networks sync.Map

// Virtual runs test in virtual time, with a network in memory. The test fails if a goroutine outlasts
// its cleanup. It must not call Run or Parallel of its own t.
func Virtual(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	defer func() {
		switch p := recover(); {
		case p == nil:
		case strings.Contains(fmt.Sprint(p), "deadlock"):
			t.Error(p)
		default:
			panic(p)
		}
	}()
	Bubble(t, func(t *testing.T) {
		networks.Store(t, New())
		t.Cleanup(func() {
			networks.Delete(t)
			time.Sleep(time.Minute) // time stops after the cleanup, and a goroutine may need a timeout to end
		})
		test(t)
	})
}

// Bubble is synctest.Test, but it names the goroutines that are at fault: a panic for a deadlock has their stacks, and
// the process ends with them if virtual time stands still.
func Bubble(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	var bubble atomic.Value // the end of the first line of its stacks, such as " synctest bubble 7]:"
	over := make(chan struct{})
	go watchForHang(t.Name(), &bubble, over)
	defer func() {
		close(over)
		if p := recover(); p != nil {
			panic(fmt.Sprintf("%v\n%s", p, strings.Join(stacksOf(&bubble), "")))
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		header, _, _ := strings.Cut(string(debug.Stack()), "\n")
		bubble.Store(header[strings.LastIndex(header, ",")+1:])
		test(t)
	})
}

// Of returns the network of a test in Virtual, and nil for another test.
func Of(t testing.TB) *Network {
	n, _ := networks.Load(t)
	network, _ := n.(*Network)
	return network
}

// Listen opens a TCP address in the network of a test in Virtual. For another test it opens a socket.
func Listen(t testing.TB, address string) (net.Listener, error) {
	if n := Of(t); n != nil {
		return n.Host(TestHost).Listen("tcp", address)
	}
	return net.Listen("tcp", address)
}

// Dialer returns the function that connects to the addresses of Listen.
func Dialer(t testing.TB) func(ctx context.Context, network, address string) (net.Conn, error) {
	if n := Of(t); n != nil {
		return n.Host(TestHost).Dial
	}
	return new(net.Dialer).DialContext
}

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
