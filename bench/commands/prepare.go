package main

import (
	"fmt"
	"strconv"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"holdfast/bench/usage"
	"holdfast/internal/lib/throttle"
	"holdfast/internal/testkit/launch"
)

// This file has the steps between the rows.

// prepareRow does what must come before a row, and is not measured.
func (t *trial) prepareRow(r row) (err error) {
	switch {
	case r.page != "" && t.browser == nil:
		err = t.signIn()
	case r.stopped && t.member.Running():
		err = t.stopMember()
	}
	if err != nil || r.prepare == nil {
		return err
	}
	if err := r.prepare(t); err != nil || !t.member.Running() {
		return err
	}
	_, err = usage.Settle(t.ctx, t.member.Pid(), settleLimit) // the work that follows it is not the row's
	return err
}

// dropHistory compacts the changes of earlier rows. Most of those do not run at etcd, whose row "compaction" would
// therefore have a third of the work.
func (t *trial) dropHistory() error {
	now, err := t.client.Get(t.ctx, "/none")
	if err == nil {
		_, err = t.client.Compact(t.ctx, now.Header.Revision, clientv3.WithCompactPhysical())
	}
	if err == nil {
		_, err = usage.Settle(t.ctx, t.member.Pid(), 10*settleLimit) // the merges are not the work of the next row
	}
	return err
}

// attachKeys gives the lease of the row "lease grant" as many keys as a part has.
func (t *trial) attachKeys() error {
	id, err := strconv.ParseInt(t.words["lease"], 16, 64)
	const perTxn = 128
	for first := 0; first < t.keys/parts && err == nil; first += perTxn {
		var puts []clientv3.Op
		for i := first; i < min(first+perTxn, t.keys/parts); i++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprint("/leased/", i), "up", clientv3.WithLease(clientv3.LeaseID(id))))
		}
		_, err = t.client.Txn(t.ctx).Then(puts...).Commit()
	}
	return err
}

// isMirrored reports whether make-mirror has copied the last key of the first part.
func (t *trial) isMirrored() (bool, error) {
	last := "/mirror/" + strings.TrimPrefix(t.key(t.keys/parts-1), firstPart)
	r, err := t.client.Get(t.ctx, last, clientv3.WithCountOnly())
	return err == nil && r.Count > 0, err
}

// planCopy chooses the addresses of the member whose directory the row "import" makes.
func (t *trial) planCopy() (err error) {
	if t.copy, err = launch.NewMember(launch.Holdfast(t.programs.holdfast), t.path("imported")); err != nil {
		return err
	}
	t.copy.TLS = t.member.TLS
	t.words["peer"], t.words["copy"] = t.copy.PeerURL(), t.copy.ClientURL()
	return nil
}

func (t *trial) startCopy() error {
	if err := t.copy.Start(); err != nil {
		return err
	}
	return t.copy.Ready(t.ctx)
}

func (t *trial) putMark() error {
	r, err := t.client.Put(t.ctx, "/mark", "set")
	if err == nil {
		t.words["mark"] = fmt.Sprint(r.Header.Revision)
	}
	return err
}

func (t *trial) deletePart() error {
	_, err := t.client.Delete(t.ctx, firstPart, clientv3.WithPrefix())
	return err
}

func (t *trial) stopMember() error {
	t.browser = nil // its session ends
	return t.member.Stop(syscall.SIGTERM)
}

func (t *trial) restartWithArchive() error {
	if err := t.stopMember(); err != nil {
		return err
	}
	t.member.Flags = append(t.member.Flags, "--archive="+t.path("archive"), "--audit-log="+t.path("audit.log"))
	if err := t.cluster.Start(t.ctx); err != nil {
		return err
	}
	return t.awaitArchive() // its first base backup is not the work of the next row
}

// awaitArchive waits until the archive has all changes.
func (t *trial) awaitArchive() error {
	if err := t.putMark(); err != nil {
		return err
	}
	for {
		_, err := t.command(row{line: "get /mark --from=archive --at={mark}", says: "set"})
		if err == nil || t.ctx.Err() != nil {
			return err
		}
		throttle.Sleep(t.ctx, 250*time.Millisecond)
	}
}
