package e2e

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"holdfast/internal/testkit/servertest"
)

// TestRefusedSnapshotOverJSON checks that a snapshot request without permission gets the same error
// as in etcd.
func TestRefusedSnapshotOverJSON(t *testing.T) {
	t.Parallel()
	server := servertest.Start(t, "--bcrypt-cost=4")
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	client := connectAs(t, server.Endpoint(), "", "")
	_, err := client.UserAdd(ctx, "root", "r")
	if err == nil {
		_, err = client.UserGrantRole(ctx, "root", "root")
	}
	if err == nil {
		_, err = client.AuthEnable(ctx)
	}
	if err != nil {
		t.Fatal(err)
	}
	r, err := http.Post(server.Endpoint()+"/v3/maintenance/snapshot", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Body.Close()
	body, _ := io.ReadAll(r.Body)
	if r.StatusCode != http.StatusBadRequest || !strings.Contains(string(body), "user name is empty") {
		t.Errorf("%d %s", r.StatusCode, body)
	}
}
