package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/internal/api/callstats"
	"holdfast/internal/feature/diagnose/activity"
	"holdfast/internal/feature/diagnose/record"
	"holdfast/internal/holdfastpb"
	"holdfast/internal/lib/ident"
	"holdfast/internal/state/command"
	"holdfast/internal/state/machine"
	"holdfast/internal/state/member"
	"holdfast/internal/testkit/memnet"
)

// Busiest tells what was written and read, to those who may read it; the slowest calls are for root alone.
func TestBusiestShowsWhatOneMayRead(t *testing.T) {
	w := newWorld(t, Options{}, permission(authpb.Permission_READ, "x/", "x0"))
	for i := range 20 {
		for _, key := range []string{"x/hot", "secret/1", fmt.Sprint("x/", i)} {
			if _, err := w.kv.Put(w.as("root"), &pb.PutRequest{Key: []byte(key)}); err != nil {
				t.Fatal(err)
			}
		}
		if i >= 10 {
			continue // of more than 24 reads in a second there is only a sample
		}
		if _, err := w.kv.Range(w.as("root"), &pb.RangeRequest{Key: []byte("secret/"), RangeEnd: []byte("secret0")}); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			continue
		}
		if _, err := w.kv.Range(w.as("alice"), &pb.RangeRequest{Key: []byte("x/hot")}); err != nil {
			t.Fatal(err)
		}
	}
	names := func(list []*holdfastpb.Busy) (names []string) {
		for _, b := range list {
			if b.Rate <= 0 {
				t.Errorf("%s has the rate %v", b.Name, b.Rate)
			}
			names = append(names, string(b.Name))
		}
		return names
	}
	for user, want := range map[string]string{
		"root":  "[x/ secret/1 x/hot] [secret/ x/hot] true",
		"alice": "[x/ x/hot x/0] [x/hot] false",
		"bob":   "[] [] false",
	} {
		r, err := holdfastpb.NewBrowseClient(w.conn).Busiest(w.as(user), &holdfastpb.BusiestRequest{Delimiter: []byte("/"), Limit: 3})
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(names(r.Written), names(r.Read), len(r.Slowest) > 0); got != want {
			t.Errorf("%s sees %s, want %s", user, got, want)
		}
	}
}

// A point has the rates and durations of the time since the point before.
func TestFigures(t *testing.T) { memnet.Virtual(t, figures) }

func figures(t *testing.T) {
	f := newFakeNode(t)
	registry := prometheus.NewRegistry()
	syncs := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "etcd_disk_wal_fsync_duration_seconds", Help: "Syncs.", Buckets: []float64{0.001, 0.002, 0.004}})
	registry.MustRegister(syncs)
	f.propose = func(context.Context, command.Command) (machine.Reply, error) {
		time.Sleep(time.Millisecond)
		return machine.Reply{Revision: 7}, nil
	}
	syncs.Observe(1)
	_, address := serve(t, f, Options{Metrics: registry})
	synctest.Wait() // the first period has begun
	conn := dial(t, address)
	for range 20 {
		syncs.Observe(0.003)
		if _, err := pb.NewKVClient(conn).Put(timeout(t), &pb.PutRequest{Key: []byte("a")}); err != nil {
			t.Fatal(err)
		}
	}
	time.Sleep(record.Interval)
	r, err := holdfastpb.NewBrowseClient(conn).Figures(timeout(t), &holdfastpb.FiguresRequest{})
	if err != nil || len(r.Points) != 1 || r.Seconds != 10 {
		t.Fatalf("%v, %v", r, err)
	}
	p := r.Points[0]
	if p.Puts != 2 || p.Ranges != 0 || p.Disk != 4096 {
		t.Errorf("wrong rates or sizes: %v", p)
	}
	if p.WriteP99 <= 0 || p.ReadP50 != 0 || p.SyncP50 != 0.003 {
		t.Errorf("wrong durations: %v", p)
	}
}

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
