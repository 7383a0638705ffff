package rows

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"holdfast/bench/kubeload"
	"holdfast/bench/kubeobject"
	"holdfast/bench/systems"
)

// TestFloorWork checks that the floor omits no work: every member logs each write, and sends events
// that grpc-go decodes, with the values and the previous values.
func TestFloorWork(t *testing.T) {
	floor, err := floorSystem()
	if err != nil {
		t.Fatal(err)
	}
	c, err := (&trial{system: floor, dir: t.TempDir()}).productionCluster(t.Context(), systems.ClusterSize)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var watches []pb.Watch_WatchClient
	var clients []pb.KVClient
	for i, v := range c.Members {
		conn, err := v.Dial()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		w, err := pb.NewWatchClient(conn).Watch(t.Context())
		if err == nil {
			pods := &pb.WatchCreateRequest{Key: []byte(kubeobject.Pod.Prefix()), PrevKv: i > 0}
			err = w.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: pods}})
		}
		if err == nil {
			_, err = w.Recv()
		}
		if err != nil {
			t.Fatal(err)
		}
		watches, clients = append(watches, w), append(clients, pb.NewKVClient(conn))
	}
	for n, s := range []kubeload.Step{kubeload.Create, kubeload.Update, kubeload.Remove} {
		request := kubeload.ObjectWrite{Step: s, Kind: kubeobject.Pod, Revision: int64(n)}.AppendTo(nil)
		txn := &pb.TxnRequest{}
		if err := proto.Unmarshal(request, txn); err != nil {
			t.Fatal(err)
		}
		logged, err := proto.Marshal(txn)
		if err != nil {
			t.Fatal(err)
		}
		a, err := clients[n].Txn(t.Context(), txn)
		if err != nil || !a.Succeeded || a.Header.Revision != int64(n+1) {
			t.Fatalf("write %d: %v, %v", n, a, err)
		}
		for i, w := range watches {
			r, err := w.Recv()
			if err != nil || len(r.Events) != 1 {
				t.Fatalf("write %d at member %d: %v, %v", n, i, r, err)
			}
			e := r.Events[0]
			if (e.Type == mvccpb.DELETE) != (s == kubeload.Remove) || e.Kv.ModRevision != a.Header.Revision ||
				!bytes.Equal(e.Kv.Key, kubeobject.Pod.Key(0)) ||
				!bytes.Equal(e.Kv.Value, txn.Success[0].GetRequestPut().GetValue()) ||
				(len(e.PrevKv.GetValue()) == kubeobject.Pod.ValueBytes()) != (i > 0 && s != kubeload.Create) {
				t.Errorf("write %d at member %d: the event is %.300v", n, i, e)
			}
			if log, err := os.ReadFile(filepath.Join(c.Members[i].Dir, "log")); err != nil ||
				!bytes.Contains(log, logged) {
				t.Errorf("write %d is not in the log of member %d: %v", n, i, err)
			}
		}
	}
}
