package locks

import (
	"context"
	"testing"
)

// Neither an attempt that has ended nor one that has given up waiting stays in the table.
func TestAttemptsAreForgotten(t *testing.T) {
	var attempts attemptLocks
	end, err := attempts.begin(t.Context(), "l/1")
	if err != nil {
		t.Fatal(err)
	}
	gone, leave := context.WithCancel(t.Context())
	leave()
	if _, err := attempts.begin(gone, "l/1"); err == nil {
		t.Error("two attempts of one lease run together")
	}
	if end(); len(attempts.keys) != 0 {
		t.Errorf("attempts that are over are remembered: %v", attempts.keys)
	}
}
