package browseapi_test

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"holdfast/internal/api/own/browseapi"
	"holdfast/internal/holdfastpb"
)

// level returns the final names of a level as text, as a user sees them.
func (w *world) level(user string, r *holdfastpb.LevelRequest) (names []string, more bool, err error) {
	stream, err := holdfastpb.NewBrowseClient(w.conn).Level(w.as(user), r)
	if err != nil {
		return nil, false, err
	}
	place := map[string]int{}
	for {
		response, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return names, more, nil
		}
		if err != nil {
			return nil, false, err
		}
		more = more || response.More
		for _, n := range response.Names {
			text := fmt.Sprintf("%s %d %d %v", n.Name, n.Keys, n.Bytes, n.Exact)
			if i, known := place[string(n.Name)]; known {
				names[i] = text
				continue
			}
			place[string(n.Name)] = len(names)
			names = append(names, text)
		}
	}
}

// A user sees and counts what he may read. Nothing tells him of other keys, not even that a page has more.
func TestLevelShowsWhatOneMayRead(t *testing.T) {
	w := newWorld(t, permission(authpb.Permission_READ, "x/b", "x/d"), permission(authpb.Permission_WRITE, "x/", "x0"))
	for _, key := range []string{"x/a/1", "x/b/1", "x/b/2", "x/c", "x/d/1"} {
		if _, err := w.kv.Put(w.as("root"), &pb.PutRequest{Key: []byte(key), Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		user, prefix string
		limit        int64
		want         string
	}{
		{"root", "x/", 0, "[a/ 1 6 true b/ 2 12 true c 1 4 true d/ 1 6 true] false"},
		{"alice", "x/", 0, "[b/ 2 12 true c 1 4 true] false"},
		{"alice", "", 0, "[x/ 3 16 true] false"},
		{"alice", "x/", 2, "[b/ 2 12 true c 1 4 true] false"},
		{"alice", "x/", 1, "[b/ 2 12 true] true"},
		{"bob", "", 0, "[] false"},
	} {
		names, more, err := w.level(c.user, &holdfastpb.LevelRequest{Prefix: []byte(c.prefix), Delimiter: []byte("/"), Limit: c.limit, Figures: true})
		if got := fmt.Sprint(names, more); err != nil || got != c.want {
			t.Errorf("%s sees under %q: %s, %v; want %s", c.user, c.prefix, got, err, c.want)
		}
	}
}

// Requests that cannot be answered are refused with a reason.
func TestLevelRefuses(t *testing.T) {
	w := newWorld(t)
	for _, c := range []struct {
		r    *holdfastpb.LevelRequest
		want codes.Code
	}{
		{&holdfastpb.LevelRequest{Limit: browseapi.MaxNames + 1}, codes.InvalidArgument},
		{&holdfastpb.LevelRequest{Limit: -1}, codes.InvalidArgument},
		{&holdfastpb.LevelRequest{Revision: -1}, codes.InvalidArgument},
		{&holdfastpb.LevelRequest{Revision: 1 << 40}, codes.OutOfRange},
	} {
		if _, _, err := w.level("root", c.r); status.Code(err) != c.want {
			t.Errorf("%v: %v, want %v", c.r, err, c.want)
		}
	}
}

// Search and Largest leave no trace of keys that the user may not read, and tell him no number of all keys.
func TestSearchShowsWhatOneMayRead(t *testing.T) {
	w := newWorld(t, permission(authpb.Permission_READ, "x/b", "x/d"))
	for _, key := range []string{"x/a/Pod", "x/b/POD1", "x/b/pod2", "x/c", "x/e/pod"} {
		if _, err := w.kv.Put(w.as("root"), &pb.PutRequest{Key: []byte(key), Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
	}
	client := holdfastpb.NewBrowseClient(w.conn)
	search := func(user string, r *holdfastpb.SearchRequest) string {
		stream, err := client.Search(w.as(user), r)
		if err != nil {
			t.Fatal(err)
		}
		var keys []string
		for {
			response, err := stream.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, k := range response.Keys {
				keys = append(keys, string(k.Name))
			}
			if _, err := stream.Recv(); errors.Is(err, io.EOF) { // so few keys take one response
				return fmt.Sprint(keys, response.Searched, response.All, response.More)
			}
		}
	}
	for _, c := range []struct {
		user string
		r    *holdfastpb.SearchRequest
		want string
	}{
		{"root", &holdfastpb.SearchRequest{Text: "pod"}, "[x/a/Pod x/b/POD1 x/b/pod2 x/e/pod] 8 8 false"},
		{"root", &holdfastpb.SearchRequest{Text: "pod", ExactCase: true}, "[x/b/pod2 x/e/pod] 8 8 false"},
		{"root", &holdfastpb.SearchRequest{Text: "pod", Limit: 2}, "[x/a/Pod x/b/POD1] 6 8 true"},
		{"root", &holdfastpb.SearchRequest{Text: "pod", Limit: 2, After: []byte("x/b/POD1")}, "[x/b/pod2 x/e/pod] 3 8 false"},
		{"alice", &holdfastpb.SearchRequest{Text: "POD"}, "[x/b/POD1 x/b/pod2] 3 0 false"},
		{"alice", &holdfastpb.SearchRequest{Text: "pod", Limit: 2}, "[x/b/POD1 x/b/pod2] 3 0 false"},
		{"bob", &holdfastpb.SearchRequest{}, "[] 0 0 false"},
	} {
		if got := search(c.user, c.r); got != c.want {
			t.Errorf("%s, %v: %s, want %s", c.user, c.r, got, c.want)
		}
	}
	for user, want := range map[string]string{"root": "[x/ x/b/] 8", "alice": "[x/ x/b/] 3", "bob": "[] 0"} {
		stream, err := client.Largest(w.as(user), &holdfastpb.LargestRequest{Delimiter: []byte("/")})
		if err != nil {
			t.Fatal(err)
		}
		response, err := stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		names := []string{}
		for _, n := range response.Prefixes {
			names = append(names, string(n.Name))
		}
		if got := fmt.Sprint(names, len(response.Values)); got != want {
			t.Errorf("%s gets %s, want %s", user, got, want)
		}
	}
}

// Can answers root about everybody, and users about themselves.
func TestCan(t *testing.T) {
	w := newWorld(t, permission(authpb.Permission_READ, "a", "c"), permission(authpb.Permission_READWRITE, "d", ""))
	client := holdfastpb.NewBrowseClient(w.conn)
	for _, c := range []struct {
		caller, user, key, end string
		write                  bool
		want                   string
	}{
		{"root", "alice", "a", "", false, "allowed:true roles:\"r\""},
		{"root", "alice", "a", "", true, ""},
		{"root", "alice", "a", "d", false, "partly:true"},
		{"alice", "alice", "d", "", true, "allowed:true roles:\"r\""},
		{"alice", "", "a", "c", false, "allowed:true roles:\"r\""},
		{"bob", "", "a", "", false, ""},
		{"root", "", "a", "\x00", true, "allowed:true roles:\"root\""},
		{"bob", "alice", "a", "", false, "etcdserver: permission denied"},
		{"root", "nobody", "a", "", false, "etcdserver: user name not found"},
		{"root", "alice", "", "", false, "etcdserver: key is not provided"},
	} {
		r, err := client.Can(w.as(c.caller), &holdfastpb.CanRequest{User: c.user, Key: []byte(c.key), RangeEnd: []byte(c.end), Write: c.write})
		got := status.Convert(err).Message()
		if err == nil {
			r.Header = nil
			got = strings.Join(strings.Fields(r.String()), " ")
		}
		if got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

// Queues shows who holds a lock and who waits, in their order, to those who may read their keys.
func TestQueues(t *testing.T) {
	w := newWorld(t, permission(authpb.Permission_READ, "jobs", "jobt"))
	for i, key := range []string{"jobs/%x", "jobs/%x", "secret/%x", "jobs/other-%x"} {
		lease, err := pb.NewLeaseClient(w.conn).LeaseGrant(w.as("root"), &pb.LeaseGrantRequest{ID: int64(0xff - i), TTL: 100})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.kv.Put(w.as("root"), &pb.PutRequest{Key: fmt.Appendf(nil, key, lease.ID), Value: fmt.Append(nil, i), Lease: lease.ID}); err != nil {
			t.Fatal(err)
		}
	}
	for user, want := range map[string]string{
		"root":  "jobs: jobs/ff 0 true, jobs/fe 1 true, secret: secret/fd 2 true, ",
		"alice": "jobs: jobs/ff 0 true, jobs/fe 1 true, ",
		"bob":   "",
	} {
		r, err := holdfastpb.NewBrowseClient(w.conn).Queues(w.as(user), &holdfastpb.QueuesRequest{})
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, q := range r.Queues {
			got += string(q.Name) + ": "
			for _, c := range q.Contenders {
				got += fmt.Sprintf("%s %s %v, ", c.Key, c.Value, c.Seconds > 90 && c.Seconds <= 100)
			}
		}
		if got != want {
			t.Errorf("%s sees %s, want %s", user, got, want)
		}
	}
}

// The oldest key below a lock's name blocks it, whatever that key is. A user who may not read it learns nothing of it.
func TestQueueNamesBlocker(t *testing.T) {
	w := newWorld(t, permission(authpb.Permission_READ, "jobs/f", "jobs/g"))
	_, err := pb.NewLeaseClient(w.conn).LeaseGrant(w.as("root"), &pb.LeaseGrantRequest{ID: 0xff, TTL: 100})
	if err != nil {
		t.Fatal(err)
	}
	for _, put := range []*pb.PutRequest{
		{Key: []byte("jobs")}, {Key: []byte("jobs/oldest")}, {Key: []byte("jobs/a")}, {Key: []byte("jobs/z")},
		{Key: []byte("jobs/ff"), Lease: 0xff},
		{Key: []byte("outer/inner/ff"), Lease: 0xff}, {Key: []byte("outer/ff"), Lease: 0xff},
		{Key: []byte("outer/inner/later")},
	} {
		if _, err := w.kv.Put(w.as("root"), put); err != nil {
			t.Fatal(err)
		}
	}
	for user, want := range map[string]string{
		"root":  `jobs "jobs/oldest" false; outer "outer/inner/ff" false; outer/inner "" false; `,
		"alice": `jobs "" true; `,
	} {
		r, err := holdfastpb.NewBrowseClient(w.conn).Queues(w.as(user), &holdfastpb.QueuesRequest{})
		got := ""
		for _, q := range r.GetQueues() {
			got += fmt.Sprintf("%s %q %v; ", q.Name, q.Blocker.GetKey(), q.HolderUnknown)
		}
		if err != nil || got != want {
			t.Errorf("%s sees %s (%v), want %s", user, got, err, want)
		}
	}
}

// Pages of locks with long names are short, and together have every lock once.
func TestQueuesWithLongNames(t *testing.T) {
	w := newWorld(t)
	const locks = 12
	for i := range locks {
		lease, err := pb.NewLeaseClient(w.conn).LeaseGrant(w.as("root"), &pb.LeaseGrantRequest{ID: int64(1 + i), TTL: 100})
		if err == nil {
			_, err = w.kv.Put(w.as("root"), &pb.PutRequest{Key: fmt.Appendf(nil, "%02d%s/%x", i*5%locks, make([]byte, 100_000), lease.ID), Lease: lease.ID})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	var after []byte
	for seen, more := 0, true; more; {
		r, err := holdfastpb.NewBrowseClient(w.conn).Queues(w.as("root"), &holdfastpb.QueuesRequest{After: after})
		if err != nil || len(r.Queues) != 3 {
			t.Fatalf("a page has %d locks, %v", len(r.GetQueues()), err)
		}
		for _, q := range r.Queues {
			if after = q.Name; string(q.Name[:2]) != fmt.Sprintf("%02d", seen) {
				t.Fatalf("lock %d is %s", seen, q.Name[:2])
			}
			seen++
		}
		if more = r.More; more != (seen < locks) {
			t.Fatalf("more is %v after %d locks", more, seen)
		}
	}
}
