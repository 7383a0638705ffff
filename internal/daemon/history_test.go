package daemon_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"holdfast/internal/holdfastpb"
	"holdfast/internal/testkit/membertest"
)

// all reads a stream to its end.
func all[T any](stream grpc.ServerStreamingClient[T], err error) (parts []*T, _ error) {
	for err == nil {
		var part *T
		if part, err = stream.Recv(); err == nil {
			parts = append(parts, part)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return parts, err
}

// memberReport returns the versions in an answer as lines, and its last part.
func memberReport(parts []*holdfastpb.VersionsResponse) (lines []string, last *holdfastpb.VersionsResponse) {
	for _, last = range parts {
		for _, v := range last.Versions {
			change := fmt.Sprintf("put %q", v.Value)
			if v.Deleted {
				change = strings.TrimSpace("delete " + v.Cause)
			}
			lines = append(lines, fmt.Sprintf("%d %s %s", v.Revision, v.Key, change))
		}
	}
	return lines, last
}

// TestHistory checks that the history has every change that was not compacted, with its time and
// user, also over several pages. A user must only see keys that he may read.
func TestHistory(t *testing.T) { membertest.Virtual(t, testHistory) }

func testHistory(t *testing.T) {
	c := settings()
	c.AuditLog, c.BcryptCost = filepath.Join(t.TempDir(), "audit.log"), 4
	m := start(t, c, inMemory(vfs.NewMem()))
	root, ctx := testClient(t, m.ClientEndpoints()[0]), within(t)
	began := time.Now()
	for _, do := range []func() error{
		func() error { _, err := root.Put(ctx, "a/1", "one"); return err }, // revision 2
		func() error { _, err := root.Put(ctx, "a/2", "two"); return err },
		func() error { _, err := root.Put(ctx, "a/1", "three"); return err },
		func() error { _, err := root.Delete(ctx, "a/", clientv3.WithPrefix()); return err }, // 5
		func() error { _, err := root.Put(ctx, "a/1", "four"); return err },
		func() error { _, err := root.Put(ctx, "b", "five"); return err },
	} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
	}
	history := holdfastpb.NewHistoryClient(root.ActiveConnection())
	prefix := []byte(clientv3.GetPrefixRangeEnd("a/"))
	want := []string{`6 a/1 put "four"`, `5 a/1 delete`, `5 a/2 delete`, `4 a/1 put "three"`, `3 a/2 put "two"`, `2 a/1 put "one"`}
	parts, err := all(history.Versions(ctx, &holdfastpb.VersionsRequest{Key: []byte("a/"), RangeEnd: prefix, Values: true}))
	if err != nil {
		t.Fatal(err)
	}
	got, last := memberReport(parts)
	if strings.Join(got, "\n") != strings.Join(want, "\n") || last.More || last.First != 1 || last.Missing != "" {
		t.Errorf("the history is\n%s\n%v", strings.Join(got, "\n"), last)
	}
	for _, v := range parts[0].Versions {
		if at := time.Unix(0, v.Time); at.Before(began.Add(-2*time.Second)) || at.After(time.Now()) || v.Address == "" {
			t.Errorf("revision %d was changed at %v by %q", v.Revision, at, v.Address)
		}
	}
	var paged []string
	for behind := new(holdfastpb.Version); ; {
		parts, err := all(history.Versions(ctx, &holdfastpb.VersionsRequest{Key: []byte("a/"), RangeEnd: prefix, Values: true, Limit: 1, Revision: behind.Revision, After: behind.Key}))
		if err != nil {
			t.Fatal(err)
		}
		some, last := memberReport(parts)
		if paged = append(paged, some...); !last.More {
			break
		}
		behind = last.Versions[0]
	}
	if strings.Join(paged, "\n") != strings.Join(want, "\n") {
		t.Errorf("page by page the history is\n%s", strings.Join(paged, "\n"))
	}

	// The version at the compacted revision must remain, and the answer must report that older ones
	// are missing.
	if _, err := root.Compact(ctx, 4); err != nil {
		t.Fatal(err)
	}
	parts, err = all(history.Versions(ctx, &holdfastpb.VersionsRequest{Key: []byte("a/1"), Values: true}))
	if err != nil {
		t.Fatal(err)
	}
	if got, last = memberReport(parts); strings.Join(got, "\n") != `6 a/1 put "four"`+"\n5 a/1 delete\n"+`4 a/1 put "three"` || last.First != 5 || last.Missing == "" {
		t.Errorf("after a compaction the history is\n%s\n%v", strings.Join(got, "\n"), last)
	}

	keys, err := all(history.Keys(ctx, &holdfastpb.KeysRequest{Key: []byte("a/"), RangeEnd: prefix, Revision: 4}))
	if err != nil || len(keys) != 1 || len(keys[0].Kvs) != 2 || string(keys[0].Kvs[0].Value) != "three" || keys[0].Kvs[1].ModRevision != 3 {
		t.Errorf("at revision 4 there were %v, %v", keys, err)
	}
	keys, err = all(history.Keys(ctx, &holdfastpb.KeysRequest{Key: []byte("b"), Time: time.Now().Add(time.Minute).UnixNano()}))
	if err != nil || len(keys) != 1 || len(keys[0].Kvs) != 1 || keys[0].Revision != 7 {
		t.Errorf("the last state has %v, %v", keys, err)
	}
	if _, err := all(history.Keys(ctx, &holdfastpb.KeysRequest{Key: []byte("b")})); status.Code(err) != codes.InvalidArgument {
		t.Errorf("a request without a moment: %v", err)
	}

	body := `{"key":"Yg==","values":true}` // the key is "b"
	response, err := membertest.HTTP(t, nil).Post(m.ClientEndpoints()[0]+"/v3/history/versions", "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if text, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(text), `"value":"Zml2ZQ=="`) || !strings.Contains(string(text), `"revision":"7"`) {
		t.Errorf("as JSON the history is %s, %v", text, err)
	}

	for _, do := range []func() error{
		func() error { _, err := root.UserAdd(ctx, "root", "r"); return err },
		func() error { _, err := root.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := root.UserAdd(ctx, "reader", "r"); return err },
		func() error { _, err := root.RoleAdd(ctx, "reader"); return err },
		func() error {
			_, err := root.RoleGrantPermission(ctx, "reader", "b", "", clientv3.PermissionType(clientv3.PermRead))
			return err
		},
		func() error { _, err := root.UserGrantRole(ctx, "reader", "reader"); return err },
		func() error { _, err := root.AuthEnable(ctx); return err },
	} {
		if err := do(); err != nil {
			t.Fatal(err)
		}
	}
	reader, err := membertest.Connect(t, clientv3.Config{Endpoints: []string{m.ClientEndpoints()[0]}, Username: "reader", Password: "r", DialTimeout: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	history = holdfastpb.NewHistoryClient(reader.ActiveConnection())
	if parts, err := all(history.Versions(ctx, &holdfastpb.VersionsRequest{Key: []byte("b")})); err != nil || len(parts[0].Versions) != 1 {
		t.Errorf("who may read a key gets the history %v, %v", parts, err)
	}
	if _, err := all(history.Versions(ctx, &holdfastpb.VersionsRequest{Key: []byte("a/1")})); status.Code(err) != codes.PermissionDenied {
		t.Errorf("who may not read a key gets its versions: %v", err)
	}
	if _, err := all(history.Keys(ctx, &holdfastpb.KeysRequest{Key: []byte("a/1"), Revision: 6})); status.Code(err) != codes.PermissionDenied {
		t.Errorf("who may not read a key gets its past: %v", err)
	}
}

// Each unread backup or read of past keys holds megabytes, so their number is limited. One kind does
// not use up the places of the other.
func TestUnreadTransfersAreLimited(t *testing.T) {
	membertest.Virtual(t, testUnreadTransfersAreLimited)
}

func testUnreadTransfersAreLimited(t *testing.T) {
	c := settings()
	c.AnswerBudgetBytes = 8 << 20
	m := start(t, c, inMemory(vfs.NewMem()))
	root, ctx := testClient(t, m.ClientEndpoints()[0]), within(t)
	var revision int64
	for i := range 16 {
		value := make([]byte, 512<<10)
		_, _ = rand.Read(value)
		r, err := root.Put(ctx, fmt.Sprint("k", i), string(value))
		if err != nil {
			t.Fatal(err)
		}
		revision = r.Header.Revision
	}
	// Each call has its own connection, because new calls of a connection wait behind its unread answers.
	begin := func(ctx context.Context, method string, request, first any) error {
		conn, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(m.ClientEndpoints()[0], "http://"),
			grpc.WithTransportCredentials(insecure.NewCredentials()), membertest.DialOption(t), grpc.WithInitialWindowSize(1<<16))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		s, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
		if err == nil {
			_ = s.SendMsg(request) // RecvMsg has the error
			err = s.RecvMsg(first)
		}
		return err
	}
	unread, leave := context.WithCancel(ctx)
	defer leave()
	kinds := map[string]func(context.Context) error{
		"reads of past keys": func(ctx context.Context) error {
			r := &holdfastpb.KeysRequest{Key: []byte("k"), RangeEnd: []byte("l"), Revision: revision}
			return begin(ctx, holdfastpb.History_Keys_FullMethodName, r, &holdfastpb.KeysResponse{})
		},
		"backups": func(ctx context.Context) error {
			return begin(ctx, holdfastpb.Cluster_Backup_FullMethodName, &holdfastpb.BackupRequest{}, &holdfastpb.BackupResponse{})
		},
	}
	for what, open := range kinds {
		for i := range 13 { // the share of an address whose connections are light
			if err := open(unread); err != nil {
				t.Fatalf("%s, number %d: %v", what, i, err)
			}
		}
		if err := open(unread); !strings.Contains(fmt.Sprint(err), "too many open "+what) {
			t.Errorf("%s beyond the limit: %v", what, err)
		}
	}
	leave()
	for what, open := range kinds {
		for open(ctx) != nil {
			if ctx.Err() != nil {
				t.Fatalf("cancelled %s keep their places", what)
			}
			time.Sleep(10 * time.Millisecond)
		}
	}
}
