package browser

import (
	"fmt"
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
	w.sees("holdfast undelete --prefix /shop/ --since=3")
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

// TestSearchForDeletedKeys: the member finds a deletion behind many newer changes, and Undo brings back a whole prefix.
func TestSearchForDeletedKeys(t *testing.T) {
	at, c := start(t)
	ctx := servertest.Within(t)
	for i := range 70 {
		put(t, c, fmt.Sprint("/app/old/", i), strings.Repeat("v", 20_000))
	}
	if _, err := c.Delete(ctx, "/app/old/", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	for range 150 {
		put(t, c, "/app/old/0", "back")
	}
	w := open(t)
	w.visit(at + "#/keys/")
	w.press("Editing")
	w.until("document.body.innerText.includes('New key')")
	w.goTo("#/history//app/?deleted")
	w.until("document.querySelectorAll('tr.deleted').length === 69")
	w.press("Undo")
	w.sees("Restored 69 keys.")
	wantValue(t, c, "/app/old/0", "back")
	wantValue(t, c, "/app/old/69", strings.Repeat("v", 20_000))
}
