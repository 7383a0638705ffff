package sim

import (
	"context"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"

	"holdfast/internal/storage/store"
	"holdfast/internal/testkit/sim/check"
)

// Names of events, for the methods that change hosts.

const (
	faultBegins = check.FaultBegins
	faultEnds   = check.FaultEnds
)

// leader returns the host whose member leads in the highest term, or nil if there is none.
func (w *World) leader() *host {
	var found *host
	for _, h := range w.hosts {
		if h.life != nil && h.seen.leads && (found == nil || h.seen.term > found.seen.term) {
			found = h
		}
	}
	return found
}

// startIfDown starts the member of a host if it is down and may run.
func (h *host) startIfDown() {
	if h.life == nil && h.downFor == "" && !h.gone && h.id != 0 {
		h.start()
	}
}

// diskHealthy records that the disk works again, and starts the member if it had stopped because of
// the disk.
func (h *host) diskHealthy() {
	h.downFor = ""
	h.startIfDown()
}

// markDamaged records that the disk is damaged or fails, so that its member may stop.
func (h *host) markDamaged() {
	h.damaged = true
	h.w.badDisks = true
}

// revive starts every member that is down and may run.
func (w *World) revive() {
	for _, h := range w.present() {
		h.diskHealthy()
	}
}

// repair makes members in quarantine fetch their state again, as an operator does. It reports
// whether there was none.
func (w *World) repair() (well bool) {
	well = true
	for _, h := range w.present() {
		l := h.life
		if !l.listens() || !l.handler().Corrupt() {
			continue
		}
		well = false
		if h.repairing == l {
			continue
		}
		h.repairing = l
		w.record("%s is repaired", h.name)
		done := make(chan struct{})
		l.work(func(ctx context.Context) {
			defer close(done)
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			_, _ = l.member().Guard().Repair(ctx)
		})
		w.await(done, func() { h.repairing = nil })
	}
	return well
}

// disarm clears the alarms, as an operator does after making space.
func (w *World) disarm() {
	h := w.leader()
	if h == nil || !h.life.serves() {
		return
	}
	l := h.life
	alarms := l.handler().Alarms()
	if len(alarms) == 0 {
		return
	}
	w.record("alarms are taken back")
	w.count("alarms")
	asked := w.authContext(peer.NewContext(l.ctx, clientPeer), watching)
	l.work(func(context.Context) {
		for _, a := range alarms {
			r := &pb.AlarmRequest{Action: pb.AlarmRequest_DEACTIVATE, Alarm: pb.AlarmType(a.Type), MemberID: uint64(a.Member)}
			_, _ = pb.NewMaintenanceClient(l.conn()).Alarm(asked, r)
		}
	})
}

// restoreLinks ends all cuts of the network.
func (w *World) restoreLinks() {
	for _, a := range w.hosts {
		for _, b := range w.hosts {
			if a != b {
				w.net.restoreLink(a, b)
			}
		}
	}
}

// compactEngine makes a member's storage engine flush and compact its tables, in the background.
func (h *host) compactEngine() {
	l := h.life
	if !l.listens() {
		return
	}
	done := make(chan struct{})
	l.work(func(ctx context.Context) {
		defer close(done)
		_ = l.handler().WithStore(func(db *store.DB) error {
			if h.w.o.Reclaims {
				return h.w.reclaimNow(ctx, db)
			}
			if err := db.Flush(); err != nil {
				return err
			}
			return db.Compact(ctx, []byte{0}, []byte{0xff, 0xff}, false)
		})
	})
	h.w.await(done, func() { h.w.count("compactions of the engine") })
}

// transferLeadership asks the leader to transfer the leadership to another member.
func (w *World) transferLeadership(rng *rand.Rand) {
	h := w.leader()
	if h == nil || !h.life.serves() {
		return
	}
	to := w.hosts[rng.IntN(len(w.hosts))]
	if to == h || to.id == 0 {
		return
	}
	l := h.life
	l.work(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		if l.handler().TransferLeadership(ctx, to.id) == nil {
			w.count("hand-overs")
		}
	})
}
