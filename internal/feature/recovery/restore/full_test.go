package restore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"holdfast/internal/config"
	"holdfast/internal/feature/migrate/etcdfile"
)

// TestFullDisk: a restore on a full disk ends with an error that gives the reason.
func TestFullDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test")
	}
	path := filepath.Join(t.TempDir(), "db")
	file, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = file.Update(func(tx *bolt.Tx) error {
		_, err := tx.CreateBucket([]byte("meta"))
		keys, err1 := tx.CreateBucket([]byte("key"))
		for i := int64(2); i < 20_000 && err == nil && err1 == nil; i++ {
			row, _ := proto.Marshal(&mvccpb.KeyValue{Key: fmt.Append(nil, i), Value: make([]byte, 10_000), CreateRevision: i, ModRevision: i, Version: 1})
			at := append(binary.BigEndian.AppendUint64(nil, uint64(i)), '_')
			err = keys.Put(binary.BigEndian.AppendUint64(at, 0), row)
		}
		return errors.Join(err, err1)
	})
	if err = errors.Join(err, file.Close()); err != nil {
		t.Fatal(err)
	}
	var begun atomic.Bool
	full := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if begun.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".sst") {
			return syscall.ENOSPC
		}
		return nil
	}))
	// The store blocks its writers for ever after the failure. If Run waits for them, the test times out.
	_, err = Run(t.Context(), Options{From: path, DataDir: "d", Name: "a", Token: "t", SkipChecksum: true, FS: full,
		ImportOptions: etcdfile.ImportOptions{Progress: func(int64) { begun.Store(true) }},
		Members:       []config.InitialMember{{Name: "a", PeerURLs: []url.URL{{Scheme: "http", Host: "127.0.0.1:2380"}}}}})
	if !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("it says %v", err)
	}
}
