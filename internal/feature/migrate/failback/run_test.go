package failback

import (
	"context"
	"errors"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// TestTimeoutNamesRevision: a return that ends while the etcd is behind says which revision it waited for.
func TestTimeoutNamesRevision(t *testing.T) {
	r := newRun(Options{})
	r.changes = make(clientv3.WatchChan)
	r.at.Store(7)
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if err := r.advance(ctx, 9); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "has revision 9; it is at revision 7") {
		t.Errorf("the error is %v", err)
	}
}
