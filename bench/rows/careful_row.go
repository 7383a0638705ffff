package rows

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"holdfast/bench/load"
	"holdfast/bench/stats"
	"holdfast/bench/usage"
	"holdfast/internal/testkit/launch"
)

// careful measures how one client delays others: with careless requests, and with floods of writes.
func careful(ctx context.Context, t *trial) ([]figure, error) {
	figures, err := longestWaits(ctx, t)
	if err != nil {
		return nil, err
	}
	more, err := besideFloods(ctx, t)
	return append(figures, more...), err
}

// longestWaits measures the longest wait of a careful client beside each careless load. The row fails if the
// client of Holdfast gets an error or loses its lease. For etcd that leaves the mark open.
func longestWaits(ctx context.Context, t *trial) ([]figure, error) {
	v, err := t.filled(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Kill()
	var figures []figure
	err = t.besideCareless(ctx, []*launch.Member{v}, func(l careless, waits carefulWaits) error {
		f := figure{metric: "beside " + l.name, unit: "ms", value: stats.Milliseconds(waits.longest)}
		switch {
		case waits.err != nil && t.system.Ours:
			return waits.err
		case waits.err != nil:
			f.open = "etcd: " + waits.err.Error()
		}
		figures = append(figures, f)
		return nil
	})
	return figures, err
}

// besideCareless runs each careless load against the first member, with a careful client at every member. It
// passes the worst experience of these clients to result.
func (t *trial) besideCareless(
	ctx context.Context, members []*launch.Member, result func(careless, carefulWaits) error,
) error {
	c := &carelessClient{carelessScale: t.scale.Careless, v: members[0]}
	var err error
	if c.conn, err = c.v.Dial(); err != nil {
		return err
	}
	defer c.conn.Close()
	if err := c.fill(ctx, carefulListKeys, func(i int) *pb.PutRequest {
		return &pb.PutRequest{Key: fmt.Append([]byte(carefulList), i),
			Value: load.Noise[i*carefulValueBytes:][:carefulValueBytes]}
	}); err != nil {
		return err
	}
	for _, l := range carelessLoads {
		if l.ours && !t.system.Ours {
			continue
		}
		waits, err := t.besideOne(ctx, members, c, l)
		if err == nil {
			err = result(l, waits)
		}
		if err != nil {
			return fmt.Errorf("beside %s: %w\n%s", l.name, err, c.v.LogTail())
		}
	}
	return nil
}

func (t *trial) besideOne(
	ctx context.Context, members []*launch.Member, c *carelessClient, l careless,
) (worst carefulWaits, err error) {
	if l.prepare != nil {
		if err := l.prepare(c, ctx); err != nil {
			return worst, err
		}
	}
	// A member that lags would not know the keys or the users yet. AuthStatus goes through the log or a read index.
	for _, v := range members[1:] {
		conn, err := v.Dial()
		if err != nil {
			return worst, err
		}
		_, err = pb.NewAuthClient(conn).AuthStatus(ctx, &pb.AuthStatusRequest{})
		if err = errors.Join(err, conn.Close()); err != nil {
			return worst, err
		}
	}
	if _, err := usage.Settle(ctx, c.v.Pid(), t.scale.Settle); err != nil {
		return worst, err
	}
	for _, v := range members {
		stop, err := startCareful(ctx, v, l.login)
		if err != nil {
			return carefulWaits{}, err
		}
		defer func() {
			waits := stop()
			worst = carefulWaits{max(worst.longest, waits.longest), max(worst.renewal, waits.renewal), errors.Join(worst.err, waits.err)}
		}()
	}
	return worst, l.run(c, ctx)
}
