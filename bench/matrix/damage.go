package matrix

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/load"
	"holdfast/internal/testkit/launch"
)

// damageReader is the client that reads the damaged file. Its call may fail, but must not return other data.
const damageReader = "reader"

// neverReconnects is the client whose watches end with their member on every system. nginx chooses that member.
const neverReconnects = "python-etcd3/nginx"

// readDamaged reads all stored keys at the damaged member, which so meets its damage, and compares them with those of
// a healthy member. A correct response is an error, because the scene would then test nothing.
func (r *matrixRun) readDamaged(ctx context.Context, damaged *launch.Member) error {
	prefix := string(load.Everything().Key)
	want, err := r.judge.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return fmt.Errorf("read at a healthy member: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	client, err := r.connect(ctx, damaged.Client)
	if err != nil {
		return err
	}
	same := func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }
	switch got, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(want.Header.Revision)); {
	case err != nil:
		fmt.Fprintln(r.log, damageReader, "failed", err)
	case slices.EqualFunc(got.Kvs, want.Kvs, same):
		return fmt.Errorf("%s has returned all %d keys without meeting its damage", damaged, len(want.Kvs))
	default:
		fmt.Fprintln(r.log, damageReader, "wrong")
	}
	return nil
}
