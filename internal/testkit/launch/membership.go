package launch

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

// LeaderFirst waits for a leader, and swaps it with the first member.
func (c *Cluster) LeaderFirst(ctx context.Context) error {
	return retry(ctx, func(ctx context.Context) error {
		failure := errors.New("no member leads")
		for i, m := range c.Members {
			attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
			s, err := m.Status(attempt)
			cancel()
			if err == nil && s.Leader == s.Header.MemberId {
				c.Members[0], c.Members[i] = m, c.Members[0]
				return nil
			}
			failure = errors.Join(failure, err)
		}
		return failure
	})
}

// Level waits until every member has applied all entries that the first has applied.
func (c *Cluster) Level(ctx context.Context) error {
	first, err := c.Members[0].Status(ctx)
	if err != nil {
		return err
	}
	for _, m := range c.Members[1:] {
		if err := m.Reaches(ctx, first.RaftAppliedIndex); err != nil {
			return err
		}
	}
	return nil
}

// Replace stops the member at a position, removes it with its data, and announces a new one with the same name and
// addresses. The caller starts that.
func (c *Cluster) Replace(ctx context.Context, position int) (*Member, error) {
	m, other := c.Members[position], c.Members[(position+1)%len(c.Members)]
	if err := m.Stop(syscall.SIGTERM); err != nil {
		return nil, err
	}
	if err := other.setListed(ctx, m.AdvertisedPeerURL(), false); err != nil {
		return nil, err
	}
	if err := emptyDir(m.Dir); err != nil {
		return nil, err
	}
	m.InitialCluster, m.State = c.initialCluster(), "existing"
	return m, other.setListed(ctx, m.AdvertisedPeerURL(), true)
}

// setListed asks m to add or to remove the member with a peer URL. The servers refuse that until the others have been
// connected for some seconds. Each attempt reads the list first, because an earlier one may have been applied.
func (m *Member) setListed(ctx context.Context, url string, listed bool) error {
	what := fmt.Sprintf("change the membership of %s", url)
	return m.await(ctx, what, func(ctx context.Context, conn *grpc.ClientConn) error {
		api := pb.NewClusterClient(conn)
		list, err := api.MemberList(ctx, &pb.MemberListRequest{Linearizable: true})
		if err != nil {
			return err
		}
		at := slices.IndexFunc(list.Members, func(m *pb.Member) bool { return slices.Contains(m.PeerURLs, url) })
		switch {
		case listed && at < 0:
			_, err = api.MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{url}})
		case !listed && at >= 0:
			_, err = api.MemberRemove(ctx, &pb.MemberRemoveRequest{ID: list.Members[at].ID})
		}
		return err
	})
}

// emptyDir removes the content of a directory, which may be a mount point.
func emptyDir(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, entry.Name())))
	}
	return err
}
