package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/api/callstats"
	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/member"
)

// Busiest adds up the reads and the slow calls of all members, each for the time that it remembers, and
// names the members that have told nothing. Users see of others' reads what they may read.
func TestBusiestOfAllMembers(t *testing.T) {
	var asked atomic.Int32
	ask := func(_ context.Context, to ident.MemberID, method string, _ []byte) ([]byte, error) {
		asked.Add(1)
		if to == 3 {
			return nil, errors.New("it is away")
		}
		return json.Marshal(callstats.Report{
			Reads: []callstats.BusyRead{
				{Key: []byte("x/hot"), Times: 600},
				{Key: []byte("secret/"), End: []byte("secret0"), Times: 6},
			},
			Seconds: 60,
			Slowest: []activity.Call{{Began: time.Now(), Took: time.Hour, Method: "/etcdserverpb.KV/Range", Request: method}},
		})
	}
	w := newWorld(t, Options{CallPeer: ask}, permission(authpb.Permission_READ, "x/", "x0"))
	w.node.members = []member.Member{{ID: 3, Name: "c"}, {ID: 2, Name: "b"}, {ID: fakeMember, Name: "a"}}
	for range 5 {
		if _, err := w.kv.Range(w.as("alice"), &pb.RangeRequest{Key: []byte("x/own")}); err != nil {
			t.Fatal(err)
		}
	}
	for user, want := range map[string]string{
		"root":  "[x/hot x/own secret/] [{a } {b } {c it is away}] b 3600",
		"alice": "[x/hot x/own] [{a } {b } {c it is away}]",
	} {
		r, err := holdfastpb.NewBrowseClient(w.conn).Busiest(w.as(user), &holdfastpb.BusiestRequest{})
		if err != nil {
			t.Fatal(err)
		}
		var names []string
		for _, b := range r.Read {
			names = append(names, string(b.Name))
			if string(b.Name) == "x/hot" && (b.Rate < 9.9 || b.Rate > 10.1) {
				t.Errorf("x/hot is read %v times a second, want 10", b.Rate)
			}
		}
		var members []struct{ name, silent string }
		for _, m := range r.Members {
			members = append(members, struct{ name, silent string }{m.Name, m.Silent})
		}
		got := fmt.Sprint(names, " ", members)
		if len(r.Slowest) > 0 {
			got += fmt.Sprint(" ", r.Slowest[0].Member, " ", r.Slowest[0].Seconds)
		}
		if got != want {
			t.Errorf("%s sees %s, want %s", user, got, want)
		}
		if r.WrittenSeconds < 1 || r.ReadSeconds < 1 {
			t.Errorf("rates are of %v and %v seconds", r.WrittenSeconds, r.ReadSeconds)
		}
	}
	if n := asked.Load(); n != 2 {
		t.Errorf("two callers made %d calls to two members", n)
	}
}
