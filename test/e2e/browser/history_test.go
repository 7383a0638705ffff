package browser

import (
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/internal/testkit/servertest"
)

// The history names the commands that bring deleted keys back, warns of a lease, and puts a large value back.
func TestDeletedKey(t *testing.T) {
	at, c := start(t)
	ctx, large := servertest.Within(t), strings.Repeat("v", 1_200_000)
	lease, err := c.Grant(ctx, 1000)
	if err == nil {
		_, err = c.Put(ctx, "/shop/price", large, clientv3.WithLease(lease.ID))
	}
	if err == nil {
		_, err = c.Delete(ctx, "/shop/price")
	}
	if err != nil {
		t.Fatal(err)
	}
	w := open(t)
	w.expects("404")
	w.visit(at + "#/history//shop/?deleted")
	w.sees("holdfast undelete --prefix /shop/ --at=2")
	w.press("Editing")
	w.press("/shop/price")
	w.sees("holdfast undelete /shop/price")
	w.press("Compare")
	w.sees("This value had a lease.")
	w.press("Restore this value")
	w.until("location.hash.startsWith('#/keys/')")
	if r, err := c.Get(ctx, "/shop/price"); err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != large {
		t.Errorf("the value is not back: %v", err)
	}
}
