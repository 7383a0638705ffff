package matrix

import (
	"context"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// sessionTTLs has the leases of each of recipeSessions. With a single lease, any loss would be the greatest one. The
// longer leases outlast an outage of 8 s, but not longCourse. Each lease has a stream of its own, so a client with all
// endpoints has one at each member.
var sessionTTLs = []int64{matrixTTL, 14, 14}

// A heldLease is a lasting lease of a client. Its key is lease/NAME, and its loss is reported under its name.
type heldLease struct {
	name string
	ttl  int64
}

// leasesOf returns the leases of a client. The first has the client's name.
func leasesOf(client string) []heldLease {
	leases := []heldLease{{client, matrixTTL}}
	if slices.Contains(recipeSessions, client) {
		for i, ttl := range sessionTTLs[1:] {
			leases = append(leases, heldLease{fmt.Sprint(client, "#", i+2), ttl})
		}
	}
	return leases
}

// holdLeases keeps the leases of a clientv3 alive. That takes its endpoints in turn, so it must make no other call
// meanwhile.
func (r *matrixRun) holdLeases(ctx context.Context, name string, client *clientv3.Client) error {
	for connected := map[uint64]bool{}; len(connected) < len(client.Endpoints()); {
		response, err := client.Get(ctx, "key")
		if err != nil {
			return err
		}
		connected[response.Header.MemberId] = true
	}
	for _, held := range leasesOf(name) {
		id, err := r.grant(ctx, held)
		if err != nil {
			return err
		}
		stream := clientv3.NewLease(client)
		context.AfterFunc(ctx, func() { _ = stream.Close() })
		renewals, err := stream.KeepAlive(ctx, id)
		if err != nil {
			return err
		}
		<-renewals // the stream has chosen its member
		go r.reportLoss(ctx, held.name, renewals)
	}
	return nil
}

// grant returns a new lease with its key.
func (r *matrixRun) grant(ctx context.Context, held heldLease) (clientv3.LeaseID, error) {
	lease, err := r.judge.Grant(ctx, held.ttl)
	if err != nil {
		return 0, err
	}
	_, err = r.judge.Put(ctx, "lease/"+held.name, "", clientv3.WithLease(lease.ID))
	return lease.ID, err
}

// reportLoss reports if a client gives its lease up before ctx ends.
func (r *matrixRun) reportLoss(ctx context.Context, name string, renewals <-chan *clientv3.LeaseKeepAliveResponse) {
	for range renewals {
	}
	if ctx.Err() == nil {
		fmt.Fprintln(r.log, name, "lost")
	}
}

// countLostLeases returns how many leases of a client have expired, or have been given up according to said.
func (r *matrixRun) countLostLeases(ctx context.Context, client string, said map[string]int) (lost int, err error) {
	for _, held := range leasesOf(client) {
		leased, err := r.judge.Get(ctx, "lease/"+held.name)
		if err != nil {
			return 0, err
		}
		if leased.Count == 0 || said[held.name+" lost"] > 0 {
			lost++
		}
	}
	return lost, nil
}
