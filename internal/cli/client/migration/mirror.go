package migration

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/mirror"

	"holdfast/internal/cli/cmdline"
	"holdfast/internal/cli/connect"
	"holdfast/internal/cli/terminal"
)

// mirrorReportInterval is the interval at which make-mirror prints the number of changes.
const mirrorReportInterval = 30 * time.Second

// mirrorTxnBytes limits the keys and values in a transaction of the first copy.
const mirrorTxnBytes = 512 << 10

// mirrorOptions has the flags of make-mirror.
type mirrorOptions struct {
	prefix, destPrefix string
	noDestPrefix       bool
	rev                int64
	maxTxnOps          uint

	insecure          bool
	cert, key, cacert string
	user, password    string

	total atomic.Int64 // changes made at the destination
}

// MirrorCommand returns the command make-mirror.
func MirrorCommand(f *connect.Program) *cobra.Command {
	m := &mirrorOptions{}
	cmd := &cobra.Command{
		Use:   "make-mirror [flags] <destination>",
		Short: "Copy keys to another cluster, and keep copying their changes",
		Long: `Copy keys to another cluster, and keep copying their changes, until it is stopped or fails.

The number of changes made is printed every 30 seconds. Keys that only the destination has are left alone; leases and
revisions are not copied.`,
		Example: `  make-mirror --endpoints=10.0.0.1:2379 --prefix=/app/ --dest-prefix=/copy/ 10.1.0.1:2379`,
	}
	flags := cmd.Flags()
	flags.StringVar(&m.prefix, "prefix", "", "copy only keys that begin with this")
	flags.Int64Var(&m.rev, "rev", 0, "skip the initial copy, and copy the changes since this revision (0 means copy all keys first)")
	flags.UintVar(&m.maxTxnOps, "max-txn-ops", 128, "largest number of changes in one transaction")
	flags.StringVar(&m.destPrefix, "dest-prefix", "", "put this in place of --prefix at the destination")
	flags.BoolVar(&m.noDestPrefix, "no-dest-prefix", false, "strip --prefix from the keys at the destination")
	flags.StringVar(&m.cert, "dest-cert", "", "`file` of the client's certificate for the destination (PEM)")
	flags.StringVar(&m.key, "dest-key", "", "`file` of the client's private key for the destination (PEM)")
	flags.StringVar(&m.cacert, "dest-cacert", "", "`file` of the trusted CA certificates for the destination (PEM)")
	flags.BoolVar(&m.insecure, "dest-insecure-transport", true, "connect to the destination without TLS unless its URL or a certificate requires it")
	flags.StringVar(&m.user, "dest-user", "", "user at the destination, as `name[:password]`; without a password it is asked for")
	flags.StringVar(&m.password, "dest-password", "", "password of that user; then --dest-user holds only the name")
	cmd.Args = cmdline.Args(cobra.ExactArgs(1), "make-mirror takes one destination argument")
	cmd.RunE = cmdline.Action(func(cmd *cobra.Command, args []string) error {
		switch {
		case m.noDestPrefix && m.destPrefix != "":
			return cmdline.BadArguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
		case m.maxTxnOps == 0:
			return cmdline.BadArguments("--max-txn-ops must be at least 1")
		}
		cmdline.IgnoreBrokenPipe()
		from, err := f.Connector(cmd)
		if err != nil {
			return err
		}
		to := from.OtherCluster([]string{args[0]},
			&clientv3.SecureConfig{Cert: m.cert, Key: m.key, Cacert: m.cacert, InsecureTransport: m.insecure})
		there := connect.Globals{User: m.user, Password: m.password}
		if to.Spec.Auth, err = there.Auth(there.User, cmd.InOrStdin(), cmd.ErrOrStderr()); err != nil {
			return cmdline.WithExitCode(cmdline.ExitFailed, err)
		}
		target, err := to.Open(args[0])
		if err != nil {
			return err
		}
		defer target.Close()
		source, err := from.Open(from.Spec.Endpoints...)
		if err != nil {
			return err
		}
		defer source.Close()
		ctx, cancel := context.WithCancel(cmd.Context())
		defer cancel()
		go m.report(ctx, cmd.OutOrStdout(), terminal.NewProgress(cmd.ErrOrStderr()))
		return cmdline.WithExitCode(cmdline.ExitFailed, m.run(ctx, source, target))
	})
	return cmd
}

// report shows the number of copied changes until ctx ends: as a line on out
// every mirrorReportInterval, and in the progress display every second.
func (m *mirrorOptions) report(ctx context.Context, out io.Writer, progress *terminal.Progress) {
	defer progress.End()
	lines, updates := time.Tick(mirrorReportInterval), time.Tick(time.Second)
	for {
		select {
		case <-lines:
			progress.End()
			fmt.Fprintln(out, m.total.Load())
		case <-updates:
			progress.Set("%d changes copied", m.total.Load())
		case <-ctx.Done():
			return
		}
	}
}

// errMirrorEnded is the error if the watch of the source ends without a reason.
var errMirrorEnded = errors.New("the source has ended the watch; run the command again with --rev, or without to copy everything again")

// run copies all keys, unless --rev names a later start, and then each change, until it fails.
func (m *mirrorOptions) run(ctx context.Context, source, target *clientv3.Client) error {
	syncer := mirror.NewSyncer(source, m.prefix, max(m.rev-1, 0))
	if m.rev <= 1 {
		replies, failures := syncer.SyncBase(ctx)
		for reply := range replies {
			if err := m.copyKeys(ctx, target, reply.Kvs); err != nil {
				return err
			}
		}
		if err := <-failures; err != nil {
			return err
		}
	}
	for response := range syncer.SyncUpdates(ctx) {
		if response.CompactRevision != 0 {
			return rpctypes.ErrCompacted
		}
		if err := response.Err(); err != nil {
			return err
		}
		if err := m.apply(ctx, target, response.Events); err != nil {
			return err
		}
	}
	return errMirrorEnded
}

// copyKeys writes existing keys in few transactions, because each waits for the destination's disk.
func (m *mirrorOptions) copyKeys(ctx context.Context, target *clientv3.Client, kvs []*mvccpb.KeyValue) error {
	var puts []clientv3.Op
	size := 0
	for _, kv := range kvs {
		key := m.destinationKey(kv.Key)
		if len(puts) == int(m.maxTxnOps) || size+len(key)+len(kv.Value) > mirrorTxnBytes {
			if err := m.putAll(ctx, target, puts); err != nil {
				return err
			}
			puts, size = nil, 0
		}
		puts, size = append(puts, clientv3.OpPut(key, string(kv.Value))), size+len(key)+len(kv.Value)
	}
	return m.putAll(ctx, target, puts)
}

// putAll writes keys in one transaction, or in halves if the destination has lower limits. One key gets a plain put,
// because its value may not fit into a transaction.
func (m *mirrorOptions) putAll(ctx context.Context, target *clientv3.Client, puts []clientv3.Op) error {
	if len(puts) == 0 {
		return nil
	}
	op := puts[0]
	if len(puts) > 1 {
		op = clientv3.OpTxn(nil, puts, nil)
	}
	_, err := target.Do(ctx, op)
	if connect.IsTooLarge(err) && len(puts) > 1 {
		if err := m.putAll(ctx, target, puts[:len(puts)/2]); err != nil {
			return err
		}
		return m.putAll(ctx, target, puts[len(puts)/2:])
	}
	if err == nil {
		m.total.Add(int64(len(puts)))
	}
	return err
}

// apply makes the changes of each revision in one transaction, or in several if there are too many.
func (m *mirrorOptions) apply(ctx context.Context, target *clientv3.Client, events []*clientv3.Event) error {
	var ops []clientv3.Op
	var rev int64
	flush := func() error {
		if len(ops) == 0 {
			return nil
		}
		_, err := target.Txn(ctx).Then(ops...).Commit()
		m.total.Add(int64(len(ops)))
		ops = ops[:0]
		return err
	}
	for _, e := range events {
		if e.Kv.ModRevision != rev || len(ops) == int(m.maxTxnOps) {
			if err := flush(); err != nil {
				return err
			}
			rev = e.Kv.ModRevision
		}
		if e.Type == mvccpb.Event_DELETE {
			ops = append(ops, clientv3.OpDelete(m.destinationKey(e.Kv.Key)))
		} else {
			ops = append(ops, clientv3.OpPut(m.destinationKey(e.Kv.Key), string(e.Kv.Value)))
		}
	}
	return flush()
}

// destinationKey returns the name of a key at the destination.
func (m *mirrorOptions) destinationKey(key []byte) string {
	if m.destPrefix == "" && !m.noDestPrefix {
		return string(key)
	}
	return m.destPrefix + strings.TrimPrefix(string(key), m.prefix)
}
