package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// membersGroup is the name of the group of rows with three members, and the prefix of their names.
const membersGroup = "members"

// clusterSize is the number of members of a cluster.
const clusterSize = 3

// A cluster has the running members of a system.
type cluster struct {
	members []*server
	heal    func() error // ends the fault that has begun last
}

// startCluster starts three members with empty directories and waits until all of them answer.
func (t *trial) startCluster(ctx context.Context) (*cluster, error) {
	return t.startMembers(ctx, clusterSize)
}

// productionCluster starts members as kubeadm does: clients and members need a certificate. The first member is the leader.
func (t *trial) productionCluster(ctx context.Context, members int) (c *cluster, err error) {
	if t.identity, err = newIdentity(t.dir); err != nil {
		return nil, err
	}
	t.identity.mutual = true
	if c, err = t.startMembers(ctx, members); err != nil {
		return nil, err
	}
	if err := c.leaderFirst(ctx); err != nil {
		c.kill()
		return nil, err
	}
	return c, nil
}

func (t *trial) startMembers(ctx context.Context, members int) (*cluster, error) {
	c := &cluster{}
	var entries []string
	for i := range members {
		v, err := t.locateMember(fmt.Sprintf("%s-%d", t.data(), i), fmt.Sprintf("m%d", i))
		if err != nil {
			return nil, err
		}
		if v.network, v.group = t.network, firstGroup+uint32(i); t.heldCalls != nil {
			v.disk = &faultyDisk{calls: t.heldCalls}
		}
		if t.ownDisks {
			if err := errors.Join(os.MkdirAll(v.dir, 0o700), syscall.Mount("tmpfs", v.dir, "tmpfs", 0, "size=600m,mode=700")); err != nil {
				c.kill()
				return nil, fmt.Errorf("mount a small file system, which needs root: %w", err)
			}
		}
		c.members = append(c.members, v)
		entries = append(entries, v.entry())
	}
	for _, v := range c.members {
		v.cluster, v.state = strings.Join(entries, ","), "new"
		if err := v.exec(); err != nil {
			c.kill()
			return nil, err
		}
	}
	for _, v := range c.members {
		if _, err := v.answers(ctx, nil); err != nil {
			c.kill()
			return nil, err
		}
	}
	return c, nil
}

// locateMember returns a member that is not started yet, with an empty directory and the trial's certificates and delays.
func (t *trial) locateMember(dir, name string) (*server, error) {
	v, err := locate(t.system, dir, name)
	if err != nil {
		return nil, err
	}
	if err := os.RemoveAll(v.dir); err != nil {
		return nil, err
	}
	if v.identity, v.syncDelay = t.identity, t.shape.syncDelay; t.shape.roundTrip > 0 {
		v.relay, err = startRelay(v.peer, t.shape.roundTrip)
	}
	return v, err
}

// kill kills all running members and removes their data, because the next row needs the disk space.
func (c *cluster) kill() {
	for _, v := range c.members {
		if v.process != nil {
			_ = v.stop(syscall.SIGKILL)
		}
		if v.relay != nil {
			_ = v.relay.Close()
		}
		_ = syscall.Unmount(v.dir, syscall.MNT_DETACH) // fails unless the trial has ownDisks
		_ = os.RemoveAll(v.dir)
	}
}

// leaderFirst moves the leader to the front of the members.
func (c *cluster) leaderFirst(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		for i, v := range c.members {
			if s, err := v.status(ctx); err == nil && s.Leader == s.Header.MemberId {
				c.members[0], c.members[i] = c.members[i], c.members[0]
				return nil
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("nobody leads: %w", ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// status requests the status of a member.
func (v *server) status(ctx context.Context) (*pb.StatusResponse, error) {
	conn, err := v.dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
}

// level waits until every member has applied all entries that the first has applied.
func (c *cluster) level(ctx context.Context) error {
	first, err := c.members[0].status(ctx)
	if err != nil {
		return err
	}
	for _, v := range c.members[1:] {
		if err := v.reaches(ctx, first.RaftAppliedIndex); err != nil {
			return err
		}
	}
	return nil
}

// reaches waits until a member has applied the entry with this index.
func (v *server) reaches(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for {
		s, err := v.status(ctx)
		if err == nil && s.RaftAppliedIndex >= index {
			return nil
		}
		select {
		case <-v.ended:
			return fmt.Errorf("%s ended while it was to catch up (%w):\n%s", v.system.name, v.exit, v.logTail())
		case <-ctx.Done():
			return fmt.Errorf("%s does not come to entry %d: %w\n%s", v.system.name, index, errors.Join(err, ctx.Err()), v.logTail())
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// memberOf returns the member that an apiserver uses.
func (c *cluster) memberOf(apiserver int) *server { return c.members[apiserver%len(c.members)] }

func (c *cluster) pids() []int {
	var pids []int
	for _, v := range c.members {
		pids = append(pids, v.pid())
	}
	return pids
}

// replace removes a follower and its data, and starts a new member with other addresses instead. It
// returns the time just before the start.
func (c *cluster) replace(ctx context.Context, i int, t *trial) (began time.Time, err error) {
	old := c.members[i]
	conn, err := c.members[0].dial()
	if err != nil {
		return began, err
	}
	defer conn.Close()
	api := pb.NewClusterClient(conn)
	list, err := api.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
	if err != nil {
		return began, err
	}
	at := slices.IndexFunc(list.Members, func(m *pb.Member) bool { return m.Name == old.name })
	if at < 0 {
		return began, fmt.Errorf("there is no member %s", old.name)
	}
	if err := old.stop(syscall.SIGTERM); err != nil {
		return began, err
	}
	if _, err := api.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: list.Members[at].ID}); err != nil {
		return began, fmt.Errorf("remove a member: %w", err)
	}
	if err := os.RemoveAll(old.dir); err != nil {
		return began, err
	}
	v, err := t.locateMember(filepath.Join(t.dir, old.system.name+"-again"), old.name)
	if err != nil {
		return began, err
	}
	if old.relay != nil {
		_ = old.relay.Close()
	}
	c.members[i] = v
	// Both systems refuse this until the other members have been connected for five seconds.
	for {
		_, err = api.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{v.advertisedPeerURL()}})
		if status.Code(err) != codes.Unavailable {
			break
		}
		select {
		case <-ctx.Done():
			return began, ctx.Err()
		case <-time.After(200 * time.Millisecond):
		}
	}
	if err != nil {
		return began, fmt.Errorf("add a member: %w", err)
	}
	var entries []string
	for _, m := range c.members {
		entries = append(entries, m.entry())
	}
	v.cluster, v.state = strings.Join(entries, ","), "existing"
	began = time.Now()
	return began, v.exec()
}
