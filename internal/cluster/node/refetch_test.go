package node_test

import (
	"context"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"holdfast/internal/cluster/node"
	"holdfast/internal/cluster/snapshot/transfer"
	"holdfast/internal/lib/ident"
)

// promising is a network on which every peer call succeeds and has no effect.
type promising struct{ *end }

func (promising) Call(context.Context, ident.MemberID, string, []byte) ([]byte, error) {
	return nil, nil
}

// If the leader promises its state and then stops, Refetch returns after a limited time.
func TestRefetchNeverOffered(t *testing.T) {
	bubble(t, func(t *testing.T) {
		_, all := seats(t, 3, func(c *node.Config) {
			c.Stores, c.Transport = new(transfer.Stores), promising{c.Transport.(*end)}
		})
		asking := others(all, leader(t, all))[0]
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		started := time.Now()
		err := asking.Snapshots.Refetch(ctx)
		took := time.Since(started)
		if !errors.Is(err, transfer.ErrRefetch) || took < transfer.OfferTimeout || took > 2*transfer.OfferTimeout {
			t.Errorf("after %v: %v", took, err)
		}
		if asking.Snapshots.Refetching() {
			t.Error("the member still takes itself for one that fetches")
		}
	})
}

// outdated is a network on which the leader promises its state and offers it with an old term.
type outdated struct {
	*end
	asking **node.Node
}

func (o outdated) Call(_ context.Context, to ident.MemberID, _ string, request []byte) ([]byte, error) {
	n := *o.asking
	go func() {
		_, _ = n.Peers.Snapshot(to, &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(to)), To: new(uint64(n.Identity.Member)), Term: new(uint64(0)),
			Snapshot: &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1))}}}, binary.BigEndian.Uint64(request[1:]))
	}()
	return nil, nil
}

// If the member refuses the offered snapshot, because a new leader exists by then, Refetch returns
// at once.
func TestRefetchOfferRefused(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var asking *node.Node
		_, all := seats(t, 3, func(c *node.Config) {
			c.Stores, c.Transport = new(transfer.Stores), outdated{c.Transport.(*end), &asking}
		})
		a := others(all, leader(t, all))[0]
		asking = a.Node
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		started := time.Now()
		if err := a.Snapshots.Refetch(ctx); !errors.Is(err, transfer.ErrRefetch) || time.Since(started) > time.Second {
			t.Errorf("after %v: %v", time.Since(started), err)
		}
	})
}
