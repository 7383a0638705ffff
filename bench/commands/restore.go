package main

import (
	"errors"
	"time"

	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// outageRow is what a user awaits in an outage. etcdutl only copies the file, and etcd builds its index at the start,
// so the restore alone is no comparison.
const outageRow = "snapshot restore and start"

// restoreAndStart runs a restore into the directory {restored}, and starts a member on it. The cost is that of both,
// until the member answers a read.
func (t *trial) restoreAndStart(r row) (cost, error) {
	m, err := launch.NewMember(t.member.Server, t.path("started"))
	if err != nil {
		return cost{}, err
	}
	defer launch.Release(m.Client)
	defer launch.Release(m.Peer)
	defer m.Kill()
	m.TLS, m.Flags = t.member.TLS, t.memberFlags
	m.InitialCluster = m.Name + "=" + m.PeerURL()
	t.words["restored"], t.words["restoredPeer"] = m.Dir, m.PeerURL()
	c, err := t.command(r)
	if err != nil {
		return c, err
	}
	began := time.Now()
	if err := m.Start(); err != nil {
		return c, err
	}
	if err := m.Ready(t.ctx); err != nil {
		return c, err
	}
	c.time += time.Since(began)
	cpu, errCPU := usage.CPUTime(m.Pid())
	peak, errPeak := usage.PeakBytes(m.Pid())
	c.cpu, c.peak = c.cpu+cpu, max(c.peak, peak)
	return c, errors.Join(errCPU, errPeak)
}
