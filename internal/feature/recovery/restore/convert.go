package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"holdfast/internal/config"
	"holdfast/internal/feature/migrate/etcdfile"
	"holdfast/internal/lib/directory"
	"holdfast/internal/lib/shell"
	"holdfast/internal/storage/datadir"
)

// ErrNotAlone means that Convert was given a member of a cluster with other members.
var ErrNotAlone = errors.New("this etcd member is not the only one of its cluster, and members of etcd and Holdfast cannot form one cluster: " +
	"start etcd again, and move the cluster with --follow or \"holdfast import\"")

// Convert replaces etcd's data in o.DataDir by a member with the same revisions. It returns the directory that keeps
// etcd's files, or "" if there was nothing to convert. The member keeps the peer URLs that etcd has recorded, because
// launchers pass them only at the first start. Without such a record it gets those of o.Members.
func Convert(ctx context.Context, o Options) (kept string, r Result, err error) {
	root := o.DataDir
	var held *etcdfile.File // its lock keeps an etcd from starting until the exchange is done
	defer func() {
		if held != nil {
			err = errors.Join(err, held.Close())
		}
	}()
	kept, err = datadir.ReplaceEtcd(vfs.Default, root, datadir.Replacement{
		Now: time.Now(),
		Build: func(path string) (err error) {
			backend, _ := etcdfile.Backend(root)
			if held, err = openEtcd(backend, etcdfile.OpenOptions{SkipChecksum: true}); err != nil {
				return err
			}
			info, err := os.Stat(backend)
			if err != nil {
				return err
			}
			if usage, err := directory.Usage(vfs.Default, root); err == nil && usage.AvailBytes < uint64(info.Size()) {
				return fmt.Errorf("the disk has %s free, but the copy may need %s", shell.Size(int64(usage.AvailBytes)), shell.Size(info.Size()))
			}
			urls, err := held.PeerURLs(cmp.Or(o.LogDir, etcdfile.LogDir(root)))
			if err != nil {
				return err
			}
			if len(urls) > 0 {
				o.Members = []config.InitialMember{{Name: o.Name, PeerURLs: urls}}
			}
			o.From, o.DataDir, o.Nested, o.mustBeAlone = root, path, true, true
			o.WALDir = datadir.UsableWALDir(root, o.WALDir)
			r, err = Run(ctx, o)
			return err
		},
		Exchange: func(a, b string) error {
			if err := directory.Exchange(a, b); err != nil {
				return fmt.Errorf("the file system cannot exchange %s and %s in one step (%w): use \"holdfast import\"", a, b, err)
			}
			return nil
		},
	})
	return kept, r, err
}
