package holdfasttest_test

import (
	"context"
	"fmt"
	"slices"

	"holdfast/holdfasttest"
)

// A value outlasts the loss of the leader.
func ExampleStartCluster() {
	t := new(fakeT) // a test passes its own *testing.T
	defer t.end()

	cluster := holdfasttest.StartCluster(t)
	if _, err := cluster.Client.Put(context.Background(), "greeting", "hello"); err != nil {
		t.Fatalf("put: %v", err)
	}
	cluster.Leader().Isolate()
	response, err := cluster.Leader().Client.Get(context.Background(), "greeting")
	if err != nil {
		t.Fatalf("get: %v", err)
	}
	fmt.Println(string(response.Kvs[0].Value))
	// Output: hello
}

// fakeT is a holdfasttest.TB outside of a test.
type fakeT struct{ cleanups []func() }

func (*fakeT) Helper()                           {}
func (*fakeT) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (t *fakeT) Cleanup(f func())                { t.cleanups = append(t.cleanups, f) }

func (t *fakeT) end() {
	for _, cleanup := range slices.Backward(t.cleanups) {
		cleanup()
	}
}
